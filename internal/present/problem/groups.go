package problem

// Check is the line of hlctl doctor that shows a kind.
type Check string

// The checks.
const (
	CheckController   Check = "controller"
	CheckVersions     Check = "versions"
	CheckHosts        Check = "hosts"
	CheckClocks       Check = "clocks"
	CheckStorages     Check = "storages"
	CheckHardware     Check = "hardware"
	CheckGuests       Check = "guests"
	CheckCluster      Check = "cluster"
	CheckCertificates Check = "certificates"
	CheckBackups      Check = "backups"
	CheckVolumes      Check = "volumes"
	CheckRestore      Check = "restore"
	CheckFirewall     Check = "firewall"
	CheckChanges      Check = "changes"
	CheckUnattended   Check = "unattended"
)

// Topic groups the kinds that are states of one incident. For example, an unreachable host that returns without its agent is
// not a new incident. The store keeps open incidents by topic.
type Topic string

// The topics that several kinds share. Every other kind is a topic of its own.
const (
	TopicHost        Topic = "host"
	TopicStorage     Topic = "storage"
	TopicPool        Topic = "pool"
	TopicGuest       Topic = "guest"
	TopicQuorum      Topic = "quorum"
	TopicEtcd        Topic = "etcd"
	TopicCertificate Topic = "certificate"
)
