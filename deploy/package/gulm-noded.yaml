# The node daemon, and what GFS2, OCFS2, Cluster MD and Cluster LVM need beside it.
name: gulm-noded
arch: ${ARCH}
version: ${VERSION}
release: 1
section: admin
maintainer: ${MAINTAINER}
license: none chosen yet
changelog: changelog.yaml
description: |-
  node daemon of the cluster lock manager
  Logs a machine in to the lock servers, so that applications can use locks,
  and controls the kernel's DLM for cluster file systems.
depends: [gulm-tools, libc6, passwd]
recommends: [nftables]
scripts:
  preinstall: deploy/package/scripts/account.sh
  postinstall: deploy/package/scripts/node-installed.sh
  preremove: deploy/package/scripts/node-removes.sh
  postremove: deploy/package/scripts/node-removed.sh
contents:
  - {src: bin/gulm_noded, dst: /usr/sbin/gulm_noded}
  - {src: deploy/package/systemd/gulm_noded.service, dst: /lib/systemd/system/gulm_noded.service}
  - {src: deploy/package/systemd/gulm-logins.service, dst: /lib/systemd/system/gulm-logins.service}
  - {src: deploy/package/systemd/gulm-run-dir.service, dst: /lib/systemd/system/gulm-run-dir.service}
  # Also for a daemon that is not enabled, and that Pacemaker or an operator starts later.
  - {src: ../gulm-run-dir.service, dst: /lib/systemd/system/sysinit.target.wants/gulm-run-dir.service, type: symlink}
  - {src: deploy/package/systemd/gulm-no-sleep.service, dst: /lib/systemd/system/gulm-no-sleep.service}
  - {src: ../gulm-no-sleep.service, dst: /lib/systemd/system/sleep.target.requires/gulm-no-sleep.service, type: symlink}
  - {src: deploy/package/systemd/gulm-lock@.service, dst: /lib/systemd/system/gulm-lock@.service}
  - {src: deploy/package/systemd/run-gulm.conf, dst: /lib/systemd/system/run-gulm.mount.d/gulm.conf}
  - {src: deploy/package/systemd/cluster-md@.service, dst: /lib/systemd/system/cluster-md@.service}
  - {src: deploy/package/systemd/blk-availability.conf, dst: /lib/systemd/system/blk-availability.service.d/gulm.conf}
  - {src: deploy/package/systemd/lvmlockd.conf, dst: /lib/systemd/system/lvmlockd.service.d/gulm.conf}
  - {src: deploy/package/systemd/lvmlocks.conf, dst: /lib/systemd/system/lvmlocks.service.d/gulm.conf}
  - {src: deploy/package/systemd/sbd.conf, dst: /lib/systemd/system/sbd.service.d/gulm.conf}
  - {dst: /usr/libexec/gulm, type: dir}
  - {src: deploy/package/systemd/sbd-stop, dst: /usr/libexec/gulm/sbd-stop, file_info: {mode: 0755}}
  - {src: deploy/package/systemd/cluster-md-start, dst: /usr/libexec/gulm/cluster-md-start, file_info: {mode: 0755}}
  # The dynamic linker does not search this directory, so corosync keeps its own library.
  - {dst: /usr/lib/gulm, type: dir}
  - {src: libcmap.so.4, dst: /usr/lib/gulm/libcmap.so.4, file_info: {mode: 0644}, packager: deb}
  - {src: libcmap.so.4, dst: /usr/lib/gulm/libcmap.so.4, file_info: {mode: 0755}, packager: rpm}
  - {src: deploy/package/cmap/mdadm, dst: /usr/libexec/gulm/mdadm, file_info: {mode: 0755}}
  - {src: deploy/package/systemd/lvmshared@.service, dst: /lib/systemd/system/lvmshared@.service}
  - {src: deploy/package/udev/68-gulm-md.rules, dst: /lib/udev/rules.d/68-gulm-md.rules}
  - {src: deploy/package/udev/70-gulm-dlm.rules, dst: /lib/udev/rules.d/70-gulm-dlm.rules}
  - {src: deploy/package/udev/70-gulm-lvm.rules, dst: /lib/udev/rules.d/70-gulm-lvm.rules}
  - {src: deploy/package/ocf/controld, dst: /usr/lib/ocf/resource.d/gulm/controld, file_info: {mode: 0755}}
  - {src: gulm_noded.init, dst: /etc/init.d/gulm_noded, type: config|noreplace, file_info: {mode: 0755}, packager: deb}
  # In /etc/init.d it would conflict with Red Hat's chkconfig, and break systemctl enable on SUSE.
  - {src: gulm_noded.init, dst: /usr/share/doc/gulm-noded/examples/gulm_noded.init, type: doc, file_info: {mode: 0644}, packager: rpm}
  - {dst: /etc/gulm, type: dir}
  - {src: man/gulm-noded/man8/*, dst: /usr/share/man/man8}
  - {src: copyright, dst: /usr/share/doc/gulm-noded/copyright}
  - {src: NEWS.gz, dst: /usr/share/doc/gulm-noded/NEWS.gz}
overrides:
  rpm:
    depends: [gulm-tools, /usr/sbin/groupadd, /usr/sbin/useradd]
    scripts:
      preinstall: gulm_noded.pre
rpm:
  scripts:
    posttrans: gulm_noded.posttrans
  compression: zstd
  summary: Node daemon of the cluster lock manager
  group: System Environment/Daemons
