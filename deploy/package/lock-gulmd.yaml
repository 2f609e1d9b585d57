# The lock server.
name: lock-gulmd
arch: ${ARCH}
version: ${VERSION}
release: 1
section: admin
maintainer: ${MAINTAINER}
license: none chosen yet
changelog: changelog.yaml
description: |-
  cluster lock server
  One to five lock servers elect a master, keep all locks of a cluster in a
  replicated log, and fence machines that fail before others get their locks.
depends: [gulm-tools, passwd]
recommends: [fence-agents]
scripts:
  preinstall: deploy/package/scripts/account.sh
  preremove: deploy/package/scripts/server-removes.sh
  postremove: deploy/package/scripts/server-removed.sh
contents:
  - {src: bin/lock_gulmd, dst: /usr/sbin/lock_gulmd}
  # Not in /usr/sbin, where Pacemaker has a fence_watchdog and takes every fence_* for an agent of its own.
  - {dst: /usr/libexec/gulm, type: dir}
  - {src: bin/fence_watchdog, dst: /usr/libexec/gulm/fence_watchdog}
  - {src: bin/fence_pacemaker, dst: /usr/libexec/gulm/fence_pacemaker}
  - {src: deploy/package/systemd/lock_gulmd.service, dst: /lib/systemd/system/lock_gulmd.service}
  - {src: deploy/package/init.d/lock_gulmd, dst: /etc/init.d/lock_gulmd, type: config|noreplace, file_info: {mode: 0755}, packager: deb}
  # In /etc/init.d it would conflict with Red Hat's chkconfig, and break systemctl enable on SUSE.
  - {src: deploy/package/init.d/lock_gulmd, dst: /usr/share/doc/lock-gulmd/examples/lock_gulmd.init, type: doc, file_info: {mode: 0644}, packager: rpm}
  - {dst: /etc/gulm, type: dir}
  - {src: man/lock-gulmd/man5/*, dst: /usr/share/man/man5}
  - {src: man/lock-gulmd/man8/*, dst: /usr/share/man/man8}
  - {src: copyright, dst: /usr/share/doc/lock-gulmd/copyright}
  - {src: NEWS.gz, dst: /usr/share/doc/lock-gulmd/NEWS.gz}
overrides:
  deb:
    scripts:
      postinstall: deploy/package/scripts/server-installed.sh
  rpm:
    depends: [gulm-tools, /usr/sbin/groupadd, /usr/sbin/useradd]
    scripts:
      preinstall: lock_gulmd.pre
    recommends: [fence-agents-all]
rpm:
  scripts:
    posttrans: lock_gulmd.posttrans # RPM removes the older package's files after postinstall
  compression: zstd
  summary: Cluster lock server
  group: System Environment/Daemons
