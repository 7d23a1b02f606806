# The agent's configuration. Relative paths are relative to this file. The host is
# enrolled, and this file filled in, by: hlctl hosts add root@HOST
# or on the host itself, with a token, by hl-agent enrol

# The host's name in the Spec and in its certificate.
#name: pve1
# The address of gRPC and gossip: an IP of this machine, never guessed.
#advertise: 192.0.2.11
# Gossip addresses of others.
#seeds: [192.0.2.12:7946]

#ca: /var/lib/hl-agent/ca.crt
#cert: /var/lib/hl-agent/agent.crt
#key: /var/lib/hl-agent/agent.key
#gossipKeys: /var/lib/hl-agent/gossip.keys

# What follows are the defaults.
#state: /var/lib/hl-agent
#port: 8400
#gossipPort: 7946
# The guests' SSH port.
#sshPort: 22
# Folders below which file: images and k3s files may lie.
#fileRoots: [/var/lib/homelab]
# For Prometheus, see docs/reference/monitoring.md; without it nothing listens.
#metrics: {listen: "192.0.2.11:8410", tokenFile: /var/lib/hl-agent/metrics.token}
# While this file is there, nothing is changed on this host; its text is the reason.
#pauseFile: /etc/homelab/pause
