name: SSH server
description: Whether an SSH server sends its greeting. The check does not sign in.
variables:
  - {name: port, description: TCP port of the server, type: number, default: 22}
match:
  ports: [22]
checks:
  - name: SSH
    check: tcp {{address}}:{{port}}
    expect: SSH-
    description: Whether the SSH server sends its greeting
    interval: 5m
