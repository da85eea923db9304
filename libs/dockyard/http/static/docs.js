SwaggerUIBundle({
  // Relative to /docs, so that it works behind a path prefix.
  url: "openapi.json",
  dom_id: "#swagger-ui",
  deepLinking: true,
  // By default, Swagger UI sends the document to an online validator.
  validatorUrl: null,
});
