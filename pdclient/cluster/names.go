package cluster

import (
	"fmt"
	"net"
	"slices"
	"strconv"

	"ebb/internal/text/humanize"
)

// IDList returns a short list of store ids: "1, 2 and 88 more".
func IDList(ids []StoreID) string {
	const most = 12
	text := humanize.Join(ids[:min(len(ids), most)], ", ")
	if more := len(ids) - most; more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}

	return text
}

// StoresText names up to four stores, and counts more: "store 4", "stores 2, 4 and 5".
func StoresText(ids []StoreID) string {
	ids = slices.Sorted(slices.Values(ids))

	switch last := len(ids) - 1; last {
	case 0:
		return "store " + ids[0].String()
	case 1, 2, 3:
		return "stores " + IDList(ids[:last]) + " and " + ids[last].String()
	}

	return humanize.Plural(len(ids), "store")
}

// HostOf returns the host of "host:port", and "" for any other text.
func HostOf(address string) string {
	host, _, _ := net.SplitHostPort(address)

	return host
}

// StoreName returns "store 4 (10.0.1.7:20160)", or "store 4" if there is no valid address.
func StoreName(id StoreID, address string) string {
	if address == "" {
		return "store " + id.String()
	}

	return fmt.Sprintf("store %d (%s)", id, address)
}

// nameOf returns the name of a PD enumeration value, or its number if it is unknown.
func nameOf[T ~int](value T, names ...string) string {
	if value < 0 || int(value) >= len(names) {
		return strconv.Itoa(int(value))
	}

	return names[value]
}
