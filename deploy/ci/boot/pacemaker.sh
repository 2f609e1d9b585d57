# Pacemaker runs the node daemon and a file system: boot.sh reads this file.
# shellcheck shell=bash disable=SC2154 # machines.sh sets them

# hand_over gives the machines to a Pacemaker that has a fence device and no other resource, unless it has them.
hand_over() {
	[[ ! -e $dir/pacemaker.log ]] || return 0
	: >"$dir/switch.log"
	corosync_configuration >"$dir/share/corosync.conf"
	fence_resource >"$dir/share/resources"
	each on 'systemctl disable --now writer && umount /data && sed -i "/gfs2/d" /etc/fstab && systemctl daemon-reload
		systemctl disable --now lvmlocks lvmlockd && systemctl disable --now gulm_noded && [[ -z $(ls /sys/kernel/dlm) ]]
		cp /share/corosync.conf /etc/corosync/ && mkdir -p /plain && systemctl start corosync pacemaker' >>"$dir/pacemaker.log" 2>&1
	on fs1 'mkfs.gfs2 -O -p lock_dlm -t farm:plain -j 3 -J 8 /dev/ubdc && . /share/resources' >>"$dir/pacemaker.log" 2>&1
}

# procedures runs each block of deploy/docs/moving-from-pacemaker.md that creates the resource, with these machines' disk and
# longer timeouts: under User-Mode Linux one monitor of a file system can take over a minute.
procedures() {
	local file
	hand_over
	awk -v to="$dir/share/procedure" '/^```$/ { if (text ~ /dlm ocf:gulm:controld/) { n++; printf "%s", text >(to n) } text = ""; next } { text = text $0 "\n" }' \
		deploy/docs/moving-from-pacemaker.md
	check "number of procedures" 2 "$(find "$dir/share" -name 'procedure?' | wc -l)"
	on fs1 'cibadmin --query --scope resources >/root/resources.xml'
	for file in "$dir"/share/procedure?; do
		step "procedures: $(head -c 3 "$file")"
		sed -i 's|/dev/sdb|/dev/ubdc|; s|=/data|=/plain|; s|timeout=[0-9]*s|timeout=600s|g' "$file"
		on fs1 "bash -e /share/${file##*/}" >>"$dir/pacemaker.log"
		each uses_plain
		on fs1 'crm_attribute --name stop-all-resources --update true' >>"$dir/pacemaker.log"
		each on 'while mountpoint -q /plain || systemctl -q is-active gulm_noded; do sleep 1; done'
		on fs1 'crm_resource --wait'
		no_failures
		on fs1 'cibadmin --replace --scope constraints --xml-text "<constraints/>" && cibadmin --replace --scope resources --xml-file /root/resources.xml &&
			crm_attribute --name stop-all-resources --delete' >>"$dir/pacemaker.log"
	done
	fenced
}

no_failures() { check "failures that Pacemaker has seen" 0 "$(on fs1 'crm_mon --one-shot --output-as=xml | grep -c "<failure "')"; }

pacemaker() {
	step "pacemaker: it starts the node daemon and mounts GFS2"
	hand_over
	resources >"$dir/share/resources"
	on fs1 '. /share/resources' >>"$dir/pacemaker.log" 2>&1
	each uses_plain

	step "pacemaker: the node daemon is killed, and restarted"
	each on 'systemctl kill --signal=KILL gulm_noded; sleep 12; systemctl restart gulm_noded; sleep 12; mountpoint /plain' >>"$dir/pacemaker.log"
	each uses_plain
	no_failures
	fenced

	step "pacemaker: a machine leaves, another one loses its power"
	on fs3 'systemctl stop pacemaker && ! mountpoint /plain' >>"$dir/pacemaker.log"
	fenced
	power_off fs2
	on fs1 'echo fs1 >>/plain/fs2 && sync /plain/fs2' # waits for the fence
	fenced fs2
}

uses_plain() { # MACHINE: it can write to the file system, and list what others have written
	on "$1" 'until mountpoint -q /plain; do sleep 1; done; echo $SECONDS >/plain/$(hostname) && sync /plain/$(hostname) && ls /plain' >>"$dir/pacemaker.log"
}

corosync_configuration() {
	local m
	printf 'totem {\n\tversion: 2\n\tcluster_name: farm\n\ttransport: udpu\n\ttoken: %d000\n}\nquorum {\n\tprovider: corosync_votequorum\n}\nnodelist {\n' "$EXPIRY"
	for m in "${machines[@]}"; do printf '\tnode {\n\t\tring0_addr: 10.9.0.%d\n\t\tname: %s\n\t\tnodeid: %d\n\t}\n' "${m#fs}" "$m" "${m#fs}"; done
	echo '}'
}

# A busy machine needs more time than agents ask for.
fence_resource() {
	cat <<-RESOURCE
		until crm_attribute --type op_defaults --name timeout --update 600s; do sleep 1; done
		cibadmin --create --scope resources --xml-text '<primitive id="switch" class="stonith" type="fence_switch"><instance_attributes id="switch-attributes">
			<nvpair id="switch-hosts" name="pcmk_host_list" value="${machines[*]}"/></instance_attributes></primitive>'
	RESOURCE
}

# resources prints the clones without timeouts of their own.
resources() {
	cat <<-RESOURCES
		add() { cibadmin --create --scope "\$1" --xml-text "\$2"; }
		add resources '<clone id="dlm-clone"><meta_attributes id="dlm-meta"><nvpair id="dlm-interleave" name="interleave" value="true"/></meta_attributes>
			<primitive id="dlm" class="ocf" provider="gulm" type="controld">
			<operations><op id="dlm-monitor" name="monitor" interval="10s" on-fail="fence"/></operations></primitive></clone>'
		add resources '<clone id="plain-clone"><meta_attributes id="plain-meta"><nvpair id="plain-interleave" name="interleave" value="true"/></meta_attributes>
			<primitive id="plain" class="ocf" provider="heartbeat" type="Filesystem"><instance_attributes id="plain-attributes">
			<nvpair id="plain-device" name="device" value="/dev/ubdc"/><nvpair id="plain-directory" name="directory" value="/plain"/>
			<nvpair id="plain-type" name="fstype" value="gfs2"/></instance_attributes>
			<operations><op id="plain-monitor" name="monitor" interval="10s" on-fail="fence"/></operations></primitive></clone>'
		add constraints '<rsc_order id="plain-after-dlm" first="dlm-clone" then="plain-clone"/>'
		add constraints '<rsc_colocation id="plain-with-dlm" rsc="plain-clone" with-rsc="dlm-clone"/>'
	RESOURCES
}
