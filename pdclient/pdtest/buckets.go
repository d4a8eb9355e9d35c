package pdtest

import (
	"time"

	"ebb/pdclient/cluster"
)

// The kinds of a [Bucket].
const (
	addPeer    = string(cluster.AddPeer)
	removePeer = string(cluster.RemovePeer)
)

// Costs in tokens (pkg/core/storelimit/store_limit.go, 6.1 to 26.3).
const (
	regionCost      = 1000
	smallRegionCost = 200
)

// Bucket names one of the two token buckets with which PD enforces the limits of a store.
type Bucket struct {
	Store cluster.StoreID
	Kind  string // "add-peer" or "remove-peer"
}

// tokenBucket is the state of a Bucket. A nil bucket has not been used by this leader, and is never empty.
type tokenBucket struct {
	perMinute float64 // Regions
	tokens    float64 // at the time updated
	updated   time.Time
}

func newTokenBucket(perMinute float64, now time.Time) *tokenBucket {
	b := &tokenBucket{perMinute: perMinute, updated: now}
	b.tokens = b.capacity()

	return b
}

// capacity returns the tokens of one second, but at least those for one Region.
func (b *tokenBucket) capacity() float64 { return max(b.perMinute/60, 1) * regionCost }

func (b *tokenBucket) tokensAt(now time.Time) float64 {
	return min(b.capacity(), b.tokens+now.Sub(b.updated).Minutes()*b.perMinute*regionCost)
}

// has reports whether the bucket can pay a cost. PD takes a rate of 0 for unlimited.
func (b *tokenBucket) has(cost float64, now time.Time) bool {
	const roundingError = 1e-6

	return b == nil || b.perMinute == 0 || b.tokensAt(now)+roundingError >= cost
}

// take pays a cost if the bucket has enough tokens, and does nothing otherwise.
func (b *tokenBucket) take(cost float64, now time.Time) {
	if b != nil && b.has(cost, now) {
		b.tokens, b.updated = b.tokensAt(now)-cost, now
	}
}

// BucketRate returns the rates, in Regions per minute, at which the buckets of a store refill now. They differ
// from [PD.EffectiveLimit] until PD refreshes the buckets, which it does only in these cases:
//
//   - It checks an operator of its own against the buckets that have to pay for it (ExceedStoreLimit in
//     operator_controller.go). It selects no target whose add-peer bucket is empty, and balances off no store whose
//     remove-peer bucket is empty, so such a bucket does not get that far. A repair ignores the remove-peer bucket
//     until that check, so an outdated remove-peer rate never delays a repair.
//   - From 7.1, an operator ends. That refreshes both buckets of every store that it involves (ack, same file).
//   - From 8.5.6, a permanent limit is set (refreshStoreRateLimit in server/cluster/cluster.go).
//   - A scale-in is cancelled (UpStore, same file).
//
// A limit with a TTL refreshes no bucket, neither when it is set nor when it expires. A new leader starts without
// buckets. For a bucket that does not exist yet, BucketRate returns the effective limit.
func (pd *PD) BucketRate(id cluster.StoreID) cluster.StoreLimit {
	defer pd.lock()()

	limit := pd.effectiveLimit(id)
	for kind, rate := range rates(&limit) {
		if b := pd.buckets[Bucket{id, kind}]; b != nil {
			*rate = b.perMinute
		}
	}

	return limit
}

// IsEmpty reports whether a bucket lacks the tokens for one Region now.
func (pd *PD) IsEmpty(name Bucket) bool {
	defer pd.lock()()
	return pd.isEmpty(name)
}

// refreshedBucket returns what a refresh would make of a bucket: a full one if the limit has changed.
func (pd *PD) refreshedBucket(name Bucket) *tokenBucket {
	rate := pd.effectiveLimit(name.Store).Rate(cluster.LimitType(name.Kind))
	if b := pd.buckets[name]; b != nil && b.perMinute == rate {
		return b
	}

	return newTokenBucket(rate, pd.now())
}

func (pd *PD) refreshBucket(name Bucket) { pd.buckets[name] = pd.refreshedBucket(name) }

// refreshAfterPermanentLimit is the fix for pd#10108.
func (pd *PD) refreshAfterPermanentLimit(name Bucket) {
	if pd.profile >= V8_5 {
		pd.refreshBucket(name)
	}
}

// refreshAfterOperator refreshes the buckets of the stores that an ended operator has involved. It skips the ID 0.
func (pd *PD) refreshAfterOperator(ids ...cluster.StoreID) {
	for _, id := range ids {
		if pd.profile >= V7_1 && id != 0 {
			pd.refreshBucket(Bucket{id, addPeer})
			pd.refreshBucket(Bucket{id, removePeer})
		}
	}
}

// refreshAfterCancel resets the buckets of a store that is Up again. UpStore passes rates per minute to a function
// that expects rates per second, so before 8.5.6 the buckets are 60 times too fast until their next refresh.
func (pd *PD) refreshAfterCancel(id cluster.StoreID, limit cluster.StoreLimit) {
	for kind, rate := range rates(&limit) {
		pd.buckets[Bucket{id, kind}] = newTokenBucket(*rate*60, pd.now())
		pd.refreshAfterPermanentLimit(Bucket{id, kind})
	}
}

// charge is the cost of an operator for one bucket.
type charge struct {
	bucket Bucket
	cost   float64
}

// chargesOf returns the costs of moving a peer. from is 0 if a peer is only added, and to is 0 if one is only
// removed. A peer on a Down store counts as small (RemovePeer.Influence in operator/step.go).
func (pd *PD) chargesOf(r *cluster.Region, from, to cluster.StoreID) (charges []charge) {
	if r.ApproximateSizeMiB <= cluster.EmptyRegionMiB {
		return nil
	}

	cost := float64(regionCost)
	if r.ApproximateSizeMiB <= cluster.SmallRegionMiB {
		cost = smallRegionCost
	}

	if to != 0 {
		charges = append(charges, charge{Bucket{to, addPeer}, cost})
	}

	if from != 0 {
		if pd.isDown(from) {
			cost = smallRegionCost
		}

		charges = append(charges, charge{Bucket{from, removePeer}, cost})
	}

	return charges
}

// checkCharges refreshes the buckets that have to pay for an operator, and returns those that cannot.
func (pd *PD) checkCharges(charges []charge) (empty []Bucket) {
	for _, c := range charges {
		pd.refreshBucket(c.bucket)

		if !pd.buckets[c.bucket].has(c.cost, pd.now()) {
			empty = append(empty, c.bucket)
		}
	}

	return empty
}

func (pd *PD) payCharges(charges []charge) {
	for _, c := range charges {
		pd.buckets[c.bucket].take(c.cost, pd.now())
	}
}

// isEmpty reports whether PD's store filters reject a bucket. They do not refresh it, and they require the tokens
// for a large Region whatever is to be moved (StoreInfo.IsAvailable in pkg/core/store.go).
func (pd *PD) isEmpty(name Bucket) bool { return !pd.buckets[name].has(regionCost, pd.now()) }
