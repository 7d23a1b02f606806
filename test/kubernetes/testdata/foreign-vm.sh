# Creates and starts a VM without homelab. Arguments: its name, its host, and its VMID, which also ends its address.
name=$1 host=$2 vmid=$3
qm() { hl-lab qm --dir=/run/site/lab "$host" "$@"; }
install -D -t "lab/hosts/$host/root/root" lab/pki/id_ed25519.pub lab/files/lab.img
install -D -t shared/downloads lab/files/stand-in lab/files/install-stand-in.sh lab/files/app.tar
qm create "$vmid" --name "$name" --memory 4096 --cores 2 --cpu host --agent 1 --onboot 1 \
	--scsi0 local:0,import-from=/root/lab.img --ide2 local:cloudinit --boot order=scsi0 --net0 virtio,bridge=vmbr0 \
	--ipconfig0 "ip=10.77.0.$vmid/24,gw=10.77.0.254" --ciuser debian --sshkeys /root/id_ed25519.pub
qm resize "$vmid" scsi0 8G
qm start "$vmid"
