name: HTTPS server
description: >-
  Whether a web server responds to HTTPS at the host's address. Redirects, sign-in prompts and "not found" count as
  responses, and a self-signed certificate is accepted. To monitor a site by its name, use the template Web site.
variables:
  - {name: port, description: TCP port of the server, type: number, default: 443}
match:
  ports: [443]
checks:
  - name: HTTPS
    check: http https://{{address}}:{{port}}/
    expect_status: 200-499
    redirects: 0
    verify_tls: "no"
    description: Whether the web server responds without a server error
    interval: 1m
  - name: HTTPS response time
    check: http-time https://{{address}}:{{port}}/
    expect_status: 200-499
    redirects: 0
    verify_tls: "no"
    description: Time until the web server has responded
    interval: 5m
    warning: 5..
    critical: none
    consecutive_samples: 3
    reason: The web interfaces of small devices need a few seconds, so only a lasting delay beyond that is a problem.
  - name: HTTPS certificate
    check: certificate {{address}}:{{port}}
    verify_tls: "no"
    description: Days until the certificate at the host's address expires
    interval: 1h
    warning: ..14
    critical: none
    reason: >-
      Two weeks are enough to renew a certificate. It is never critical, because many devices keep working with the
      expired certificate that they came with.
