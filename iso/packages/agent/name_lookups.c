// Restricts name lookups in the static program to the sources that are built into glibc: local files and DNS.
//
// For any other source in /etc/nsswitch.conf (sss, systemd, myhostname, mdns), glibc would load a shared library from
// the monitored machine. That can crash the program if the machine has a different glibc version.

#include <nss.h>
#include <stdio.h>
#include <stdlib.h>

__attribute__((constructor)) static void use_built_in_sources(void) {
  if (__nss_configure_lookup("hosts", "files dns") || __nss_configure_lookup("passwd", "files") ||
      __nss_configure_lookup("group", "files") || __nss_configure_lookup("initgroups", "files")) {
    perror("elpis-agent: cannot configure name lookups");
    exit(1);
  }
}
