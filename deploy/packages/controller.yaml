# The controller's configuration. Relative paths are relative to this file, and what
# they name is read by the controller's own user: it belongs into the state folder. The
# controller is set up, and this file filled in, by: hlctl hosts add --controller root@HOST
# That of the first controller is made by: hlctl init

# The name in the controller's certificate.
#name: controller-1
# The address of gRPC and gossip: an IP of this machine, never guessed.
#advertise: 192.0.2.11
# Gossip addresses of others.
#seeds: [192.0.2.12:7946]

#ca: /var/lib/hl-controller/ca.crt
#cert: /var/lib/hl-controller/controller.crt
#key: /var/lib/hl-controller/controller.key
#gossipKeys: /var/lib/hl-controller/gossip.keys
# The key of the marks by which guests are known as ours: keep a copy elsewhere.
#fleetKey: /var/lib/hl-controller/fleet.key
# What signs the certificates of agents.
#issuingCA: /var/lib/hl-controller/issuing-ca.pem
#issuingKey: /var/lib/hl-controller/issuing-ca.key

# What follows are the defaults.
#state: /var/lib/hl-controller
#port: 8401
# Where hosts without a certificate enrol.
#enrolPort: 8402
#gossipPort: 7946 # another one than the agent's on the same host: 7947
# Notification URLs besides those of hlctl notify add, and quiet hours; see docs/reference/monitoring.md.
#notify: {urls: ["ntfy://ntfy.sh/TOPIC"], quiet: "22:00-07:00"}
# For Home Assistant, see docs/reference/monitoring.md.
#mqtt: {broker: "mqtt://192.0.2.20", username: homelab, passwordFile: /var/lib/hl-controller/mqtt.password}
# For Prometheus, see docs/reference/monitoring.md; without it nothing listens.
#metrics: {listen: "192.0.2.11:8411", tokenFile: /var/lib/hl-controller/metrics.token}
# An etcd of several controllers; without endpoints the store is embedded.
#etcd:
#  endpoints: []
#  ca: /var/lib/hl-controller/etcd-ca.crt
#  cert: /var/lib/hl-controller/etcd.crt
#  key: /var/lib/hl-controller/etcd.key
# The dashboard for browsers in the network; without an address it is off.
#web:
#  address: "" # IP:PORT
#  cert: "" # without one, browsers warn
#  key: ""
#  url: "" # with a name or a reverse proxy: https://NAME
