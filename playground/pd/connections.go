package pd

import (
	"fmt"
	"net/netip"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// breakConnections shuts down every connection that this process has accepted
// at the member's client and peer addresses. etcd waits up to ReqTimeout, nine
// seconds here, for open streams to end by themselves, and TiKV's heartbeat
// stream never does; a host that loses power breaks them immediately.
//
// The connections are found by their local address, which belongs to this member
// alone because every member has a loopback address of its own.
func breakConnections(e endpoint) error {
	files, err := os.ReadDir("/proc/self/fd")

	for _, file := range files {
		fd, _ := strconv.Atoi(file.Name()) // all are numbers

		if local := localAddress(fd); strings.HasSuffix(e.clientURL, "//"+local) || strings.HasSuffix(e.peerURL, "//"+local) {
			_ = unix.Shutdown(fd, unix.SHUT_RDWR) // it may have been closed meanwhile
		}
	}

	return err
}

// localAddress returns the local address of an IPv4 connection, and "" for all other files.
func localAddress(fd int) string {
	socket, _ := unix.Getsockname(fd)
	local, ok := socket.(*unix.SockaddrInet4)

	if _, err := unix.Getpeername(fd); !ok || err != nil { // a listener has no peer
		return ""
	}

	return fmt.Sprint(netip.AddrFrom4(local.Addr), ":", local.Port)
}
