#!/bin/sh
# Installs, enrolls and starts the Elpis agent or poller. With --auto-update, it accepts updates from the cluster.
# Other arguments, such as --name NAME, are passed to `elpis-agent setup`.
set -eu

product='@PRODUCT@'
server='@SERVER@'
pin='@PIN@'
token='@TOKEN@'
available='@PACKAGES@'
# The option that leaves a Pandora FMS agent alone, if the token is older than version 0.4.0.
beside='@BESIDE@'

fail() {
  echo "$product: $1" >&2
  exit 1
}

choose_package() {
  case $(uname -m) in
    x86_64 | amd64) arch=amd64 ;;
    aarch64 | arm64) arch=arm64 ;;
    *) fail "there is no package for $(uname -m); use a Pandora FMS agent on this machine" ;;
  esac
  if [ -e /etc/debian_version ] && command -v dpkg >/dev/null; then
    format=deb
  elif rpm -q rpm >/dev/null 2>&1; then
    format=rpm
  else
    format=tar.gz
  fi
  # A cluster that was built from source may have only the archive. It must not overwrite a packaged agent.
  case " $available " in
    *" elpis-agent-$arch.$format "*) ;;
    *" elpis-agent-$arch.tar.gz "*) command -v elpis-agent >/dev/null || format=tar.gz ;;
  esac
  package=elpis-agent-$arch.$format
}

# Succeeds if the installed version is newer than the downloaded package.
has_newer_version() {
  case $format in
    deb)
      dpkg-query -W -f '${Status}' "$product" 2>/dev/null | grep -q ' installed$' &&
        dpkg --compare-versions "$(dpkg-query -W -f '${Version}' "$product")" gt "$(dpkg-deb -f "$work/$package" Version)"
      ;;
    rpm) LC_ALL=C rpm -U --test --replacepkgs "$work/$package" 2>&1 | grep -q 'which is newer than' ;;
    *) false ;;
  esac
}

install_package() {
  work=$(mktemp -d)
  trap 'rm -rf "$work"' EXIT
  # With -k and --pinnedpubkey, curl accepts the pinned key and no other.
  curl -fsSk --noproxy "$unproxied" --connect-timeout 20 --max-time 900 --pinnedpubkey "$pin" --connect-to "::$server" \
    -o "$work/$package" "https://@SERVER_NAME@/agent/packages/$package" ||
    fail "cannot download $package from $server; check the connection, and run the command again"
  if has_newer_version; then
    echo "The installed ${product#elpis-} is newer than the package on $server, so it is kept."
    return
  fi
  case $format in
    deb) dpkg --force-confdef --force-confold -i "$work/$package" ;;
    rpm) rpm -U --replacepkgs "$work/$package" ;;
    *) tar -C "$work" --strip-components=1 -xzf "$work/$package" && sh "$work/install" ;;
  esac || fail "cannot install $package; fix the error above, and run the command again"
}

# Installs the package if the node has it. Otherwise the command that is named by the argument must exist.
provide_package() {
  case " $available " in
    *" $package "*) install_package ;;
    *)
      command -v "$1" >/dev/null ||
        fail "$server does not have $package; install the ${product#elpis-} manually, and run the command again"
      echo "$server does not have $package, so the installed version is kept."
      ;;
  esac
}

install_poller() {
  [ $# = 0 ] || fail "this command takes only --auto-update; the settings are in /etc/elpis-poller/poller.conf"
  [ "$(uname -m)" = x86_64 ] || fail "there is no poller for $(uname -m); use an x86-64 machine"
  [ -e /etc/debian_version ] || fail "the package is for Debian; use the container image on this machine"
  format=deb package=elpis-poller-amd64.deb unproxied=''
  provide_package elpis-poller-setup
  printf '%s\n' "$token" | elpis-poller-setup ${auto_update:+--auto-update} "$server"
}

# Succeeds if an argument decides on the takeover. None of these existed before 0.4.0, and `setup` refuses them with $beside.
has_takeover_option() {
  for argument in "$@"; do
    case ${argument%%=*} in
      --no-takeover | --force | --user | --pandora-config) return 0 ;;
    esac
  done
  return 1
}

# A takeover replaces the configuration, so this comes after it.
allow_agent_updates() {
  config=/etc/elpis-agent/agent.conf key=/usr/share/elpis-agent/update.key
  [ -e $key ] || fail "the installed agent cannot update itself; install a newer package, and run the command again"
  grep -q '^[[:space:]]*update_key[[:space:]]' $config || printf '\nupdate_key %s\n' $key >>$config
  [ ! -d /run/systemd/system ] || systemctl try-restart elpis-agent
  echo "The agent accepts signed updates from the cluster."
}

main() {
  auto_update=
  for argument in "$@"; do
    shift
    if [ "$argument" = --auto-update ]; then auto_update=yes; else set -- "$@" "$argument"; fi
  done
  [ "$(uname -s)" = Linux ] || fail "this command is for Linux"
  [ "$(id -u)" = 0 ] || fail "the installation needs root; end the command with: | sudo sh"
  PATH=$PATH:/usr/sbin:/usr/bin:/sbin:/bin
  if [ "$product" = elpis-poller ]; then
    install_poller "$@"
    return
  fi
  unproxied='*'
  choose_package
  provide_package elpis-agent
  if elpis-agent help setup >/dev/null 2>&1; then
    [ -z "$beside" ] || has_takeover_option "$@" || set -- "$beside" "$@"
    printf '%s\n' "$token" | elpis-agent setup --server "$server" --pin "$pin" --token-file - "$@"
    [ -z "$auto_update" ] || allow_agent_updates
    return
  fi
  # Version 0.3.0 has no `setup`.
  [ ! -e /etc/pandora/pandora_agent.conf ] || echo "This version of the agent does not take over the Pandora FMS agent."
  printf '%s\n' "$token" | elpis-agent enroll --server "$server" --pin "$pin" --token-file - "$@"
  if [ -d /run/systemd/system ]; then
    systemctl restart elpis-agent || fail "the service did not start; see journalctl -u elpis-agent"
    echo "The agent is running. Its data will appear in the console within seconds."
  else
    echo "systemd is not running. Have your init system start this as the user elpis-agent: elpis-agent run"
  fi
}

# Nothing runs unless the whole script has arrived.
{ main "$@" </dev/null; }
