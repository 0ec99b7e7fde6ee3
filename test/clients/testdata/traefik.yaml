# Traefik's own limit. ../doc.go describes the requests. Traefik fills in this template itself.
http:
  routers:
    {{- range list 1 3600 }}
    window{{ . }}:
      rule: PathRegexp(`/{{ . }}$`)
      middlewares: [window{{ . }}]
      service: ping@internal
    {{- end }}
  middlewares:
    {{- range list 1 3600 }}
    window{{ . }}:
      rateLimit:
        average: 2
        burst: 2
        period: {{ . }}s
        sourceCriterion:
          requestHeaderName: X-User
        redis:
          endpoints: ['{{ env "REDIS" }}']
    {{- end }}
