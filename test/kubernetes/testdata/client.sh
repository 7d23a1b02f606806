# Starts a real kube-proxy in the client's network, so that the client reaches Services as a Node does. Argument: the join token.
# kube-proxy needs a Node's name, and borrows one. That matters only for Services with a local traffic policy.
mkdir -p /run/site/client
cd /run/site/client || exit
echo "$1" >token
cat >config.yaml <<'END'
node-name: server-1
node-ip: 10.77.0.250
server: https://10.77.0.101:6443
token-file: /run/site/client/token
END
# ip netns exec gives it mounts of its own, so the stand-in writes nothing into the machine's /var/lib.
setsid --fork ip netns exec client sh -euc \
	'mount -t tmpfs tmpfs /var/lib; exec sh /run/site/lab/files/stand-in proxy --config=config.yaml' >log 2>&1 </dev/null
