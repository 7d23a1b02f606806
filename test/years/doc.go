// Package years runs the real hlctl, controller and host agents through random histories on a simulated clock. Proxmox, the inside
// of guests, etcd and the network are in memory. Package oracle judges each history. See docs/developers/years.md.
package years
