package loopback

import "testing"

func TestReserveSkipsNetworkWithRemainingListener(t *testing.T) {
	const port = 20998

	released, err := Reserve(port)
	if err != nil {
		t.Fatal(err)
	}

	member, err := released.listen(2, port)
	released.Close()

	if err != nil {
		t.Fatal(err)
	}
	defer member.Close()

	next, err := Reserve(port)
	if err != nil {
		t.Fatal(err)
	}
	defer next.Close()

	if next.number == released.number {
		t.Errorf("reserved the network of %s, which is still listening", member.Addr())
	}
}
