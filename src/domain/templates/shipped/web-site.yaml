name: Web site
description: >-
  Availability, response time and certificate of a site, by its public name. The page must load over HTTPS with a
  trusted certificate, as it must in a browser.
variables:
  - {name: site, description: "Host name of the site, with its port unless that is 443"}
  - {name: path, description: "Page to request, starting with a slash", default: /}
  - {name: text, description: Text that the page must contain; empty = any page, default: ""}
checks:
  - name: Web site
    check: http https://{{site}}{{path}}
    expect: "{{text}}"
    description: Whether the page loads
    interval: 1m
  - name: Web site response time
    check: http-time https://{{site}}{{path}}
    description: Time to load the page, without its images and scripts
    interval: 5m
    warning: 2..
    critical: 10..
    consecutive_samples: 2
    reason: Visitors notice a wait of 2 seconds, and many leave after 10.
  - name: Web site certificate
    check: certificate {{site}}
    description: Days until the certificate expires; 0 if it is not trusted
    interval: 1h
    warning: ..14
    critical: ..5
    reason: >-
      Automatic renewal of a 90-day certificate starts 30 days ahead, so at 14 days it has failed. Five days leave
      time to act after a weekend.
