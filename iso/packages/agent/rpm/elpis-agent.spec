Name: elpis-agent
Version: %{agent_version}
Release: 1
Summary: Monitoring agent for Elpis
License: GPL-2.0-or-later
# The program is static, but automatic detection would still require the dynamic loader.
AutoReqProv: no
Requires(pre): /usr/sbin/useradd
Requires(postun): /usr/sbin/userdel

%description
Measures this machine and sends the results to an Elpis cluster. It reads the
configuration format of the Pandora FMS agent, runs without root, and listens
on no port.

%install
cp -a "%{agent_tree}/." "%{buildroot}"

%pre
set -e
# @FUNCTIONS@
create_user

%post
# @FUNCTIONS@
if [ "$1" = 1 ]; then start_service install; else start_service upgrade; fi
print_next_step

%preun
# @FUNCTIONS@
if [ "$1" = 0 ]; then stop_service; fi

%postun
# @FUNCTIONS@
# RPM has no separate purge step.
if [ "$1" = 0 ]; then purge; fi
if systemd_is_running; then systemctl daemon-reload; fi

%files
%defattr(-,root,root,-)
/usr/bin/elpis-agent
/usr/lib/systemd/system/elpis-agent.service
/usr/lib/systemd/system/elpis-agent.service.d
/usr/share/elpis-agent
%dir /etc/elpis-agent
%config(noreplace) %attr(0640,root,elpis-agent) /etc/elpis-agent/agent.conf
%dir /usr/share/doc/elpis-agent
%license /usr/share/doc/elpis-agent/copyright
%doc /usr/share/doc/elpis-agent/install-agent.md
%doc /usr/share/doc/elpis-agent/agent-configuration.md
