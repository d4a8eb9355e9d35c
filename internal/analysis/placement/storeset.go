package placement

import (
	"bytes"
	"iter"
	"math/bits"
)

// storeSet is an immutable set of positions in Model.stores. The zero value is the empty set.
// Equal sets compare equal with ==, so a set can be part of a map key.
type storeSet struct {
	// bitmap has bit i%8 of byte i/8 set for position i, and no trailing zero bytes. It is a string
	// because a slice is not comparable.
	bitmap string
}

// setBuilder collects the positions of a storeSet.
type setBuilder []byte

// usualBitmapSize is the capacity of a new setBuilder. It holds 256 stores without an allocation.
const usualBitmapSize = 32

// with adds a position. It ignores the negative position of unknownStore.
func (b setBuilder) with(position int) setBuilder {
	if position < 0 {
		return b
	}

	for len(b) <= position/8 {
		b = append(b, 0)
	}

	b[position/8] |= 1 << (position % 8)

	return b
}

func (b setBuilder) build() storeSet { return storeSet{string(bytes.TrimRight(b, "\x00"))} }

// setOf returns the set that contains only s, or the empty set for unknownStore.
func setOf(s *filteredStore) storeSet {
	return make(setBuilder, 0, usualBitmapSize).with(s.pos).build()
}

func (set storeSet) byteAt(i int) byte {
	if i >= len(set.bitmap) {
		return 0
	}

	return set.bitmap[i]
}

func (set storeSet) isEmpty() bool { return set.bitmap == "" }

func (set storeSet) size() (n int) {
	for i := range len(set.bitmap) {
		n += bits.OnesCount8(set.bitmap[i])
	}

	return n
}

func (set storeSet) contains(s *filteredStore) bool {
	return s.pos >= 0 && set.byteAt(s.pos/8)&(1<<(s.pos%8)) != 0
}

// positions yields the positions in ascending order.
func (set storeSet) positions() iter.Seq[int] {
	return func(yield func(int) bool) {
		for i := range len(set.bitmap) {
			// Each iteration yields the lowest bit that is set, and clears it.
			for rest := set.bitmap[i]; rest != 0; rest &= rest - 1 {
				if !yield(8*i + bits.TrailingZeros8(rest)) {
					return
				}
			}
		}
	}
}

// first returns the lowest position. The set must not be empty.
func (set storeSet) first() int {
	for position := range set.positions() {
		return position
	}

	panic("placement: first store of an empty set")
}

func (set storeSet) intersects(other storeSet) bool {
	for i := range len(set.bitmap) {
		if set.bitmap[i]&other.byteAt(i) != 0 {
			return true
		}
	}

	return false
}

func (set storeSet) isSubsetOf(other storeSet) bool {
	for i := range len(set.bitmap) {
		if set.bitmap[i]&^other.byteAt(i) != 0 {
			return false
		}
	}

	return true
}

func (set storeSet) union(other storeSet) storeSet {
	b := make(setBuilder, 0, usualBitmapSize)
	for i := range max(len(set.bitmap), len(other.bitmap)) {
		b = append(b, set.byteAt(i)|other.byteAt(i))
	}

	return b.build()
}

func (set storeSet) intersection(other storeSet) storeSet { return set.without(set.without(other)) }

func (set storeSet) without(other storeSet) storeSet {
	if !set.intersects(other) {
		return set
	}

	b := make(setBuilder, 0, usualBitmapSize)
	for i := range len(set.bitmap) {
		b = append(b, set.bitmap[i]&^other.byteAt(i))
	}

	return b.build()
}
