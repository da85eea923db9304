{{- /* Refuses the combinations of values that are unsafe or cannot work. values.schema.json checks single values. */}}
{{- with .Values }}
  {{- if has .image.tag (list "" "latest") }}
    {{- fail "image.tag is missing or `latest`: set it to the version of your images, so that a rollback restores the old code" }}
  {{- end }}
  {{- if and (kindIs "float64" .image.tag) (contains "." (toJson .image.tag)) }}
    {{- fail "image.tag is a decimal number, which cannot tell 1.10 from 1.1: put it in quotes" }}
  {{- end }}
  {{- if regexMatch ":[^/]*$" .image.repository }}
    {{- fail "image.repository includes a tag: move it to image.tag" }}
  {{- end }}
  {{- if not (or .development.enabled .auth.issuer) }}
    {{- fail "auth.issuer is missing: set it to the https URL of your identity provider, or set development.enabled=true to evaluate the system" }}
  {{- end }}
  {{- if and .development.enabled .auth.issuer }}
    {{- fail "development.enabled and auth.issuer are both set: disable development, because its key can sign a token for any user" }}
  {{- end }}
  {{- if gt (int .autoscaling.minReplicas) (int .autoscaling.maxReplicas) }}
    {{- fail "autoscaling.minReplicas is above autoscaling.maxReplicas: change one of them" }}
  {{- end }}
  {{- if and .gateway.enabled .ingress.enabled }}
    {{- fail "gateway.enabled and ingress.enabled are both set: choose one" }}
  {{- end }}
  {{- if and .gateway.enabled (not .gateway.parentRefs) }}
    {{- fail "gateway.parentRefs is empty: name your Gateway and its HTTPS listener" }}
  {{- end }}
  {{- if and .ingress.enabled (not .ingress.tlsSecretName) }}
    {{- fail "ingress.tlsSecretName is missing: name the Secret with your certificate, so that tokens are encrypted in transit" }}
  {{- end }}
  {{- if and .prometheusRule.enabled (not ($.Files.Glob "alerts/*")) }}
    {{- fail "prometheusRule.enabled is set, but the chart has no rules: write deploy/observability/alerts.yml and run `dockyard deploy generate`" }}
  {{- end }}
  {{- if and (or .console.url .console.clientId) (not (or .console.enabled .development.enabled)) }}
    {{- fail "console.url or console.clientId is set, but the console is off: set console.enabled=true" }}
  {{- end }}
  {{- if and .console.clientId .development.enabled }}
    {{- fail "console.clientId and development.enabled are both set: in development, sign in with `dockyard console link`" }}
  {{- end }}
  {{- if and .console.clientId (not .console.url) }}
    {{- fail "console.url is missing: with console.clientId, the identity provider sends users back to that URL" }}
  {{- end }}
  {{- if and .console.existingSecret (not .console.clientId) }}
    {{- fail "console.clientId is missing: name the client whose secret is in console.existingSecret" }}
  {{- end }}
  {{- $hosts := compact (list (urlParse .console.url).hostname) }}
  {{- range $name, $service := .services }}
    {{- $hosts = concat $hosts $service.hosts $service.grpcHosts }}
    {{- $secret := include "dockyard.internal.text" $service.existingSecret }}
    {{- if and $service.grpcHosts (not $service.ports.grpc) }}
      {{- fail (printf "services.%s.grpcHosts is set, but the service has no gRPC port: remove it" $name) }}
    {{- end }}
    {{- if eq (include "dockyard.internal.text" $service.existingOwnerSecret) $secret }}
      {{- fail (printf "services.%s.existingOwnerSecret is the service's own Secret: use another, because the service must not get the owner's password" $name) }}
    {{- end }}
    {{- range $key := keys $service.env }}
      {{- if hasKey $service.env (print $key "_FILE") }}
        {{- fail (printf "services.%s.env.%s is secret: put it into the Secret %s" $name $key $secret) }}
      {{- end }}
    {{- end }}
    {{- range $key := keys $.Values.settings $service.settings }}
      {{- if regexMatch "^(AUTH_DEVELOPMENT_KEY(_FILE)?|AUTH_ISSUER|AUTH_AUDIENCE|ALLOWED_HOSTS)$" $key }}
        {{- fail (printf "the setting %s is not allowed: use auth.issuer, auth.audience, development.enabled or services.NAME.hosts" $key) }}
      {{- end }}
      {{- if hasPrefix "DATABASE_OWNER_URL" $key }}
        {{- fail (printf "the setting %s is only for the migration: put it into the Secret %s, as database_owner_url" $key (include "dockyard.internal.text" $service.existingOwnerSecret)) }}
      {{- end }}
      {{- if hasPrefix "DOCKYARD_" $key }}
        {{- fail (printf "the setting %s has a prefix: remove it, because the chart adds each service's own" $key) }}
      {{- end }}
      {{- if hasKey $service.env (print $service.envPrefix $key "_FILE") }}
        {{- fail (printf "the setting %s is secret: put it into the Secret %s, as %s" $key $secret (lower $key)) }}
      {{- end }}
    {{- end }}
  {{- end }}
  {{- if and (or .gateway.enabled .ingress.enabled) (or (not $hosts) (ne (len $hosts) (len (uniq $hosts)))) }}
    {{- fail (printf "cannot route the hosts %v: give each public service its own names in services.NAME.hosts and grpcHosts, and the console its own in console.url" $hosts) }}
  {{- end }}
{{- end }}
