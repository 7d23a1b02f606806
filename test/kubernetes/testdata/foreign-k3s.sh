# Installs k3s in a guest, in the layout of another tool. The hostname selects the layout. Arguments: the tokens for servers and agents.
[ -d /run/channel ] || { echo "this script is only for a guest of the tests" >&2; exit 1; }
token=$1 agent_token=$2 url=https://10.77.0.101:6443
cd /run/site/shared/downloads || exit
install stand-in /usr/local/bin/k3s
install -D -t /var/lib/rancher/k3s/agent/images app.tar
export INSTALL_K3S_SKIP_DOWNLOAD=true

# own_unit NAME ARGUMENT... starts k3s without the install script, so there is no script to uninstall it.
own_unit() {
	name=$1
	shift
	cat >"/etc/systemd/system/$name.service" <<END
[Unit]
After=network-online.target
[Service]
Type=notify
ExecStart=/usr/local/bin/k3s $*
KillMode=process
Delegate=yes
TimeoutStartSec=0
Restart=always
RestartSec=5s
[Install]
WantedBy=multi-user.target
END
	systemctl daemon-reload
	systemctl enable --now "$name"
}

# add_own_files gives the node a static pod and a registry login, which no Spec describes.
add_own_files() {
	mkdir -p /var/lib/rancher/k3s/agent/pod-manifests /etc/rancher/k3s
	cat >/var/lib/rancher/k3s/agent/pod-manifests/static.yaml <<END
apiVersion: v1
kind: Pod
metadata: {name: static, namespace: kube-system}
spec:
  hostNetwork: true
  containers: [{name: app, image: "test.invalid/app:1", imagePullPolicy: Never, args: ["-listen=:8090"]}]
END
	cat >/etc/rancher/k3s/registries.yaml <<END
# the registry at home
configs:
  registry.test.invalid: {auth: {username: puller, password: $(cat /proc/sys/kernel/random/uuid)}}
END
}

# The flags of all servers.
set -- --agent-token "$agent_token" --disable servicelb --disable=traefik --secrets-encryption --tls-san k3s.test.invalid --kubelet-arg max-pods=77

case $(hostname) in
# The install script puts flags into the unit, and variables into the unit's .env file.
server-1)
	add_own_files
	K3S_TOKEN=$token sh install-stand-in.sh server --cluster-init "$@"
	;;
control-3)
	K3S_TOKEN=$token K3S_URL=$url K3S_NODE_NAME=server-3 sh install-stand-in.sh server "$@" --node-label rack=3
	;;

# timothystewart6/k3s-ansible joins a server in a transient unit. The lasting unit has neither a token nor a server.
server-2)
	set -- server --flannel-iface=eth0 --node-ip=10.77.0.102 "$@"
	systemd-run --unit=k3s-init -p Type=notify -p TimeoutStartSec=5m k3s "$@" --server $url --token "$token"
	systemctl stop k3s-init
	own_unit k3s "$@"
	;;
worker-1)
	add_own_files
	mkdir /etc/systemd/system/k3s-node.service.d
	printf '[Service]\nEnvironment=NO_PROXY=10.0.0.0/8\n' >/etc/systemd/system/k3s-node.service.d/http_proxy.conf
	own_unit k3s-node agent --server $url --token "$agent_token" --flannel-iface=eth0 --node-ip=10.77.0.104
	;;

# PyratLabs/ansible-role-k3s names the unit k3s on an agent too.
worker-2)
	mkdir -p /etc/rancher/k3s
	echo "$agent_token" >/etc/rancher/k3s/cluster-token
	printf 'kubelet-arg: [max-pods=55]\nnode-label: [rack=2]' >/etc/rancher/k3s/config.yaml
	own_unit k3s agent --server $url --token-file /etc/rancher/k3s/cluster-token --config /etc/rancher/k3s/config.yaml
	;;
esac
