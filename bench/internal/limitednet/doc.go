// Package limitednet connects processes on this machine through a network whose links can be slowed down or broken
// while they are in use. Creating a network requires Linux and root.
//
// Each host is a network namespace with one TUN device. One goroutine, the router, reads the IP packets of all hosts
// and delivers each packet at the time that the links give it (links.go). The kernel's own TCP therefore sees delays,
// full queues and losses as it would on a real network. The package does not use netem, because many kernels lack it.
//
// In the faults experiment, a link drops the packets that would wait for more than 100 ms.
//
// The namespaces have no names and no route to the machine's own network. They disappear with the last process that
// uses them, so a killed lab leaves nothing behind.
package limitednet
