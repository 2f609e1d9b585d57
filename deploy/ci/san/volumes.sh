# The parts of the story volumes, which follows "Guests on logical volumes" in deploy/docs/kvm.md: san.sh reads this file.
# shellcheck shell=bash disable=SC2154,SC2034,SC2016 # san.sh and its other parts share the variables; commands are expanded in the hosts

# page_volumes ends with the guest on fs1.
page_volumes() {
	step "page: a volume group and a guest"
	add_inner_group
	each on 'systemctl start lvmlockd lvmlocks || true' >>"$dir/setup.log" # as the installation of lvm2-lockd does, before lvm.conf is changed
	kvm 'Create the volume group' 1
	kvm 'Create a guest' 1
	kvm 'Create a guest' 2
	guest_reader='dd status=none iflag=direct if=/dev/guests/vm2' guest_host=fs1 guest_boots=1
	guest_writes
	starts_nowhere_else
	notices 'transient domain' on fs1 'virsh autostart vm2'
	notices 'transient domain' on fs1 'virsh managedsave vm2'

	# If this left a request to stop in lvmlockd, fs1 would leave the volume group at the end of the migration.
	step "volumes: the lock outlasts restarts of services"
	on fs1 'systemctl restart gulm_noded && systemctl restart lvmlocks'
	starts_nowhere_else
	only_active_on fs1
}

# add_inner_group gives the guest's image a volume group of its own, behind the two sectors that the guest uses.
add_inner_group() {
	on fs1 'set -e
		truncate -s 16M /root/inner.img
		loop=$(losetup --find --show /root/inner.img)
		pvcreate --labelsector 2 $loop
		vgcreate inner $loop
		lvcreate -an -Zn -l 1 -n root inner
		losetup --detach $loop
		dd if=/root/guest.img of=/root/inner.img count=2 conv=notrunc
		mv /root/inner.img /root/guest.img
		blkid -p /root/guest.img | grep LVM2_member' >>"$dir/setup.log" 2>&1
}

# start_on HOST runs the page's command that starts the guest.
start_on() { on_desk "$(kvm_block 'Create a guest' 2 | sed "s/fs1/$1/")"; }

is_refused_on() {
	! start_on "$1" || die "the guest has started on $1"
	printed 'LV locked by other host'
}

starts_nowhere_else() {
	local m
	for m in "${machines[@]}"; do [[ $m == "$guest_host" ]] || is_refused_on "$m"; done
}

# only_active_on [HOST]: no other host has a logical volume or a guest, and none has the guest's own volume.
only_active_on() {
	local m want
	for m in "${machines[@]}"; do
		want=''
		[[ $m != "${1-}" ]] || want='guests-vm2 vm2'
		check "volumes and guests on $m" "$want" "$(on "$m" 'ls /dev/mapper | grep -e -; virsh list --all --name' | xargs)"
	done
}

# migration_steps FIRST LAST runs these lines of the page's migration from fs1 to fs2.
migration_steps() {
	on_desk "$(kvm_block 'Migrate a guest with its volume' 1 | sed -n "$1,$2p")" || die "steps $1 to $2: $(<"$dir/desk.out")"
}

# volume_migrations ends with the guest on fs2.
volume_migrations() {
	local n
	step "volumes: a migration is given up"
	migration_steps 1 2
	notices 'in use' on fs1 'lvchange -an guests/vm2'
	notices 'LV locked by other host' on fs2 'lvchange -aey guests/vm2'
	on fs2 'lvchange -an guests/vm2'
	on fs1 'lvchange -aey guests/vm2'
	notices 'LV locked by other host' on fs3 'lvchange -asy guests/vm2'

	step "volumes: no other host can start the guest after any step of a migration"
	for n in 1 2 3 4 5; do
		migration_steps $n $n
		((n < 3)) || guest_host=fs2
		starts_nowhere_else
	done
	guest_writes
	only_active_on fs2
	notices 'LV locked by other host' on fs3 'lvchange -asy guests/vm2'
}

# volume_crashes ends with the guest on fs1.
volume_crashes() {
	step "volumes: the guest's host crashes"
	: >"$dir/switch.log"
	power_off fs2
	soon 600 on_desk "$(kvm_block "Restart a failed host's guest" 1)"
	fenced fs2
	guest_host=fs1 guest_boots=$((guest_boots + 1))
	guest_writes
	comes_back fs2

	step "volumes: a host crashes that shares the volume for a migration"
	: >"$dir/switch.log"
	migration_steps 1 2
	power_off fs2
	soon 600 on fs1 'lvchange -aey guests/vm2'
	fenced fs2
	comes_back fs2

	step "volumes: a host crashes that never had the guest"
	: >"$dir/switch.log"
	power_off fs3
	soon 600 grep -q 'off fs3: OFF' "$dir/switch.log"
	on fs1 'lvs guests' >/dev/null # blocks until the fence is complete
	fenced fs3
	comes_back fs3
}

comes_back() { # HOST
	power_on "$1"
	has_paths "$1" 2
	healthy
	leaves_the_guest "$1"
}

# leaves_the_guest HOST: after its boot it takes part in the locking without an operator, and has taken nothing.
leaves_the_guest() {
	has_lockspace "$1"
	is_refused_on "$1"
	only_active_on "$guest_host"
	guest_writes
}

has_lockspace() { on "$1" 'until lvmlockctl --info | grep -q "^LS dlm lvm_guests"; do sleep 2; done; systemctl is-system-running --wait || true' >/dev/null; }

volume_reboots() {
	step "volumes: another host reboots, and then the guest's host"
	reboots fs3
	leaves_the_guest fs3
	reboots fs1
	has_lockspace fs1
	only_active_on
	start_on fs1 || die "$(<"$dir/desk.out")"
	guest_boots=$((guest_boots + 1))
	guest_writes

	step "volumes: a guest that is off moves to another host"
	on fs1 'virsh -q destroy vm2 && lvchange -an guests/vm2'
	start_on fs3 || die "$(<"$dir/desk.out")"
	guest_host=fs3 guest_boots=$((guest_boots + 1))
	guest_writes
	only_active_on fs3
	check "volume groups that fs3 sees" guests "$(on fs3 'vgs --noheadings -o name' | xargs)"
}
