# Creates a machine's file system in the current folder. NAME is its host name, and KEY the SSH key of the user admin.
mkdir -p root/usr root/var/lib/dpkg layers/usr layers/usr.work layers/dpkg layers/dpkg.work
mount -t overlay -o lowerdir=/usr,upperdir=layers/usr,workdir=layers/usr.work overlay root/usr
mount -t overlay -o lowerdir=/var/lib/dpkg,upperdir=layers/dpkg,workdir=layers/dpkg.work overlay root/var/lib/dpkg
cd root
for link in bin sbin lib lib64; do ln -s usr/$link $link; done
mkdir -p dev home mnt proc root run srv sys tmp var/log var/backups var/cache/apt/archives/partial var/lib/apt/lists/partial var/log/apt
mkdir -p etc/apt/apt.conf.d etc/apt/preferences.d etc/pam.d etc/ssh etc/ssl/certs etc/systemd/system/multi-user.target.wants
chmod 1777 tmp
rm -f usr/sbin/policy-rc.d # it would keep the package from stopping its service

cp -a /etc/adduser.conf /etc/login.defs /etc/alternatives etc
echo "$NAME" >etc/hostname
echo "127.0.0.1 localhost $NAME" >etc/hosts
tr -d - </proc/sys/kernel/random/uuid >etc/machine-id
ln -s /usr/share/zoneinfo/UTC etc/localtime

cat >etc/passwd <<END
root:*:0:0::/root:/bin/bash
sshd:*:90:65534::/run/sshd:/usr/sbin/nologin
admin:*:1000:1000::/home/admin:/bin/bash
END
printf '%s\n' root:x:0: adm:x:4: admin:x:1000: nogroup:x:65534: >etc/group
: >var/lib/dpkg/statoverride # this machine's list names users that the container lacks

printf '%s\n' 'Defaults secure_path=/usr/sbin:/usr/bin' 'admin ALL=(ALL) NOPASSWD: ALL' >etc/sudoers
printf '%s sufficient pam_permit.so\n' auth account session >etc/pam.d/other
install -D -m 600 "$KEY" home/admin/.ssh/id_ed25519
install -m 600 "$KEY.pub" home/admin/.ssh/authorized_keys
printf 'StrictHostKeyChecking accept-new\nLogLevel error\n' >home/admin/.ssh/config
chown -R 1000:1000 home/admin

ssh-keygen -q -t ed25519 -N '' -f etc/ssh/ssh_host_ed25519_key
echo 'Subsystem sftp internal-sftp' >etc/ssh/sshd_config
cat >etc/systemd/system/ssh.service <<END
[Service]
Type=notify
ExecStart=/usr/sbin/sshd -D
RuntimeDirectory=sshd
END
ln -s ../ssh.service etc/systemd/system/multi-user.target.wants/ssh.service
