# The tools of operators, and of programs that run under a lock. Without fence_ack_manual: the package fence-agents has
# a program of that name, and gulm_tool ack does the same. All documents and examples are here, so that links between them work.
name: gulm-tools
arch: ${ARCH}
version: ${VERSION}
release: 1
section: admin
maintainer: ${MAINTAINER}
license: none chosen yet
changelog: changelog.yaml
description: |-
  tools of the cluster lock manager
  gulm_tool shows and controls the lock servers, and runs commands under a lock,
  as the small gulm_run does;
  fence_node fences machines by hand, and gulm_bench measures a cluster.
contents:
  - {src: bin/gulm_tool, dst: /usr/bin/gulm_tool}
  - {src: bin/gulm_run, dst: /usr/bin/gulm_run}
  - {src: bin/gulm_bench, dst: /usr/bin/gulm_bench}
  - {src: bin/fence_node, dst: /usr/sbin/fence_node}
  - {src: documents/*, dst: /usr/share/doc/gulm-tools}
  - {src: deploy/package/schemas/*, dst: /usr/share/doc/gulm-tools/schemas}
  - {src: deploy/examples/*.*, dst: /usr/share/doc/gulm-tools/examples}
  - {src: deploy/examples/bank/disk.go, dst: /usr/share/doc/gulm-tools/examples/bank/disk.go}
  - {src: deploy/examples/bank/main.go, dst: /usr/share/doc/gulm-tools/examples/bank/main.go}
  - {src: deploy/examples/bank/store.go, dst: /usr/share/doc/gulm-tools/examples/bank/store.go}
  - {src: deploy/examples/one/*, dst: /usr/share/doc/gulm-tools/examples/one}
  - {src: deploy/examples/three/*, dst: /usr/share/doc/gulm-tools/examples/three}
  - {src: deploy/package/monitoring/dashboard.json, dst: /usr/share/doc/gulm-tools/examples/monitoring/dashboard.json}
  - {src: deploy/package/monitoring/gulm.rules.yml, dst: /usr/share/doc/gulm-tools/examples/monitoring/gulm.rules.yml}
  - {src: deploy/package/cmap/*, dst: /usr/share/doc/gulm-tools/examples/cmap}
  - {src: proto/*, dst: /usr/share/doc/gulm-tools/proto/gulm/v1}
  - {src: completion/bash, dst: /usr/share/bash-completion/completions/gulm_tool}
  - {src: completion/zsh, dst: /usr/share/zsh/vendor-completions/_gulm_tool}
  - {src: man/gulm-tools/man8/*, dst: /usr/share/man/man8}
  - {src: copyright, dst: /usr/share/doc/gulm-tools/copyright}
  - {src: NEWS.gz, dst: /usr/share/doc/gulm-tools/NEWS.gz}
rpm:
  compression: zstd
  summary: Tools of the cluster lock manager
  group: System Environment/Daemons
