name: HTTP server
description: >-
  Whether a web server responds to HTTP at the host's address. Redirects, sign-in prompts and "not found" count as
  responses. To monitor a site by its name, use the template Web site.
variables:
  - {name: port, description: TCP port of the server, type: number, default: 80}
match:
  ports: [80]
checks:
  - name: HTTP
    check: http http://{{address}}:{{port}}/
    expect_status: 200-499
    redirects: 0
    description: Whether the web server responds without a server error
    interval: 1m
  - name: HTTP response time
    check: http-time http://{{address}}:{{port}}/
    expect_status: 200-499
    redirects: 0
    description: Time until the web server has responded
    interval: 5m
    warning: 5..
    critical: none
    consecutive_samples: 3
    reason: The web interfaces of small devices need a few seconds, so only a lasting delay beyond that is a problem.
