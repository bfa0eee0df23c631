# shellcheck shell=sh
# Functions that the installation scripts of all three package formats share.

unit=elpis-agent.service
account_comment="Elpis monitoring agent"

systemd_is_running() { [ -d /run/systemd/system ]; }

# A minimal Debian 13 lacks the package passwd.
has_useradd() { command -v useradd >/dev/null; }

create_user() {
  if ! getent group elpis-agent >/dev/null; then
    if has_useradd; then groupadd --system elpis-agent; else systemd-sysusers --inline "g elpis-agent -"; fi
  fi
  if getent passwd elpis-agent >/dev/null; then return; fi
  if has_useradd; then
    useradd --system --gid elpis-agent --no-create-home --home-dir /var/lib/elpis-agent --shell /usr/sbin/nologin \
      --comment "$account_comment" elpis-agent
  else
    systemd-sysusers --inline "u elpis-agent - \"$account_comment\" /var/lib/elpis-agent"
  fi
  # Members of these groups can read the system's logs.
  for group in adm systemd-journal; do
    getent group "$group" >/dev/null || continue
    if has_useradd; then usermod --append --groups "$group" elpis-agent; else systemd-sysusers --inline "m elpis-agent $group"; fi
  done
}

print_next_step() {
  [ ! -e /var/lib/elpis-agent/enrollment.json ] || return 0
  grep -Eqs '^[[:space:]]*(server_ip[[:space:]]+[^[:space:]]|transfer_mode[[:space:]]+local)' /etc/elpis-agent/agent.conf ||
    echo "To connect the agent, run elpis-agent enroll or set server_ip in /etc/elpis-agent/agent.conf, then run: systemctl restart elpis-agent"
}

# For the formats without Debian's helpers. The argument is "install" or "upgrade".
start_service() {
  if [ "$1" = install ] && command -v systemctl >/dev/null; then systemctl --quiet enable "$unit"; fi
  systemd_is_running || return 0
  systemctl daemon-reload
  if [ "$1" = install ]; then action=restart; else action=try-restart; fi
  systemctl "$action" "$unit" || echo "elpis-agent: the service did not start; see journalctl -u $unit" >&2
}

stop_service() {
  if systemd_is_running; then systemctl stop "$unit"; fi
  if command -v systemctl >/dev/null; then systemctl --quiet disable "$unit"; fi
}

# Deletes the configuration, the state (including undelivered reports) and the account.
purge() {
  rm -rf /etc/elpis-agent /var/lib/elpis-agent "/etc/systemd/system/$unit.d"
  # Keep an account that the administrator created.
  [ "$(getent passwd elpis-agent | cut -d: -f5)" = "$account_comment" ] || return 0
  if ! has_useradd; then
    echo "elpis-agent: the user elpis-agent remains, because userdel is not installed" >&2
  elif ! userdel elpis-agent; then
    echo "elpis-agent: cannot delete the user elpis-agent; stop its processes, then run: userdel elpis-agent" >&2
  elif getent group elpis-agent >/dev/null; then
    groupdel elpis-agent || echo "elpis-agent: cannot delete the group elpis-agent, because another user needs it" >&2
  fi
}
