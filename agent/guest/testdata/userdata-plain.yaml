#cloud-config
hostname: "no"
fqdn: "no"
preserve_hostname: false
manage_etc_hosts: localhost
locale: C.UTF-8
users:
  - name: debian
    shell: /bin/bash
    lock_passwd: true
    sudo: ALL=(ALL) NOPASSWD:ALL
    ssh_authorized_keys:
      - ssh-ed25519 AAAAagent hl-agent
    primary_group: debian
    groups: debian
ssh_pwauth: false
ssh_deletekeys: true
ssh_keys:
  ed25519_private: |
    -----BEGIN OPENSSH PRIVATE KEY-----
    b3BlbnNzaA==
    -----END OPENSSH PRIVATE KEY-----
  ed25519_public: ssh-ed25519 AAAAhost
write_files:
  - path: /var/lib/hl/install-guest-agent.sh
    permissions: "0600"
    content: |
      # Installs and starts the guest agent. The file $1 exists until then, and has the last error. With $2 "once", there is one attempt.
      pending=$1 attempts=$2
      # needrestart would restart services, while k3s joins.
      export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1

      install_package() {
      	if command -v apt-get >/dev/null; then
      		dpkg --configure -a # a reboot may have interrupted an earlier attempt
      		apt-get -o DPkg::Lock::Timeout=300 update
      		apt-get -o DPkg::Lock::Timeout=300 install -y qemu-guest-agent
      	elif command -v dnf >/dev/null; then
      		dnf install -y qemu-guest-agent
      	elif command -v zypper >/dev/null; then
      		zypper --non-interactive install qemu-guest-agent
      	elif command -v pacman >/dev/null; then
      		pacman -Sy --noconfirm qemu-guest-agent
      	else
      		echo 'it has none of apt-get, dnf, zypper and pacman'
      		return 1
      	fi
      }

      pause=5
      while ! systemctl is-active -q qemu-guest-agent; do
      	if output=$(install_package 2>&1) && output=$(systemctl start qemu-guest-agent 2>&1); then break; fi
      	printf '%s\n' "$output"
      	printf '%s\n' "${output:-it failed without a message}" | tail -n 1 >"$pending"
      	[ "$attempts" != once ] || exit 0
      	sleep $pause
      	[ $pause -gt 600 ] || pause=$((pause * 2))
      done
      rm -f "$pending"
  - path: /etc/systemd/system/hl-guest-agent.service
    permissions: "0644"
    content: |
      [Unit]
      Description=Install the QEMU guest agent
      After=cloud-final.service
      ConditionPathExists=/var/lib/hl/guest-agent-pending

      [Service]
      ExecStart=/bin/sh /var/lib/hl/install-guest-agent.sh /var/lib/hl/guest-agent-pending

      [Install]
      WantedBy=cloud-init.target
runcmd:
  - - sh
    - -c
    - |
      set -- 'hl-guest-agent.service' '/var/lib/hl/install-guest-agent.sh' '/var/lib/hl/guest-agent-pending' 'false'
      unit=$1 install=$2 pending=$3 waits=$4
      if command -v qemu-ga >/dev/null; then
      	systemctl start qemu-guest-agent || echo 'WARNING: qemu-guest-agent does not run'
      	exit 0
      fi
      : >"$pending"
      if ! systemctl enable "$unit" || [ "$waits" = true ]; then
      	sh "$install" "$pending" once
      fi
      [ ! -e "$pending" ] || systemctl start --no-block "$unit" || echo 'WARNING: qemu-guest-agent is not installed'
