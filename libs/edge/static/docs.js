SwaggerUIBundle({
  // Relative to /docs, so that it works behind a path prefix.
  url: "openapi.json",
  dom_id: "#swagger-ui",
  deepLinking: true,
  // By default every document is shown to a validator on the internet.
  validatorUrl: null,
});
