# Runs the machine in ROOT until it is switched off, and again after each reboot. The arguments are flags of systemd-nspawn.
# Two containers cannot share a control group, so each gets the group GROUP below each hierarchy that systemd uses.
groups=
for mount in $(findmnt -nro TARGET -t cgroup -O name=systemd); do
	groups="$groups $mount$(sed -n 's/^[0-9]*:name=systemd://p' /proc/self/cgroup)/$GROUP"
done
for mount in $(findmnt -nro TARGET -t cgroup2); do
	groups="$groups $mount$(sed -n 's/^0:://p' /proc/self/cgroup)/$GROUP"
done

rebooted=133
code=$rebooted
while [ $code = $rebooted ]; do
	(
		for group in $groups; do
			mkdir -p "$group"
			echo $BASHPID >"$group/cgroup.procs"
		done
		echo $BASHPID >"$ROOT/../pid"
		exec systemd-nspawn --quiet --boot --register=no --keep-unit --console=read-only --resolv-conf=off --timezone=off \
			--link-journal=no --capability=CAP_IPC_LOCK --machine="$GROUP" --directory="$ROOT" "$@"
	)
	code=$?
	for group in $groups; do find "$group" -depth -type d -delete; done
done
