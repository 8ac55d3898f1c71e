package standby

import (
	"fmt"
	"slices"
	"time"

	"jetway/internal/replica"
)

// receive processes a frame of the peer. An error ends the connection;
// everything received before it stays.
func (l *link) receive(now time.Time, t frameType, body []byte) (err error) {
	l.mu.Lock()
	l.lastReceived = now
	l.counts.BytesIn += uint64(len(body)) + frameHeaderSize
	l.mu.Unlock()
	r := &replica.Decoder{Bytes: body}
	switch {
	case t == frameStatus:
		err = l.receiveStatus(body)
	case t == frameAck:
		err = l.receiveAck(now, r)
	case t >= frameProgress && t <= frameDigest:
		err = l.receiveForKind(now, t, r)
	} // ignore frames of newer versions
	if err != nil {
		return fmt.Errorf("frame of type %d: %w", t, err)
	}
	return nil
}

// receiveForKind processes a frame that concerns one kind of state.
func (l *link) receiveForKind(now time.Time, t frameType, r *replica.Decoder) error {
	k := l.readKind(r)
	switch {
	case k == nil:
		return errInvalidFrame
	case t == frameFullSyncPart:
		return l.applyFullSyncPart(k, r)
	case t == frameChanges:
		return l.applyChanges(k, r)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	switch t {
	case frameProgress:
		k.receiveProgress(r)
	case frameFullSyncStart:
		for range r.Int(shardsMax) {
			s := &k.incoming[k.readShard(r)]
			s.appliedUpTo, s.complete = r.Uint(), false
		}
	case frameShardRequest:
		if shard := k.readShard(r); k.peerProgressKnown && !k.outgoing[shard].needsFullSync {
			k.restartFullSync(shard)
		}
	case frameDigest:
		l.compareDigests(k, r, now)
	}
	if !r.Done() {
		return errInvalidFrame
	}
	return nil
}

func (l *link) receiveStatus(body []byte) error {
	var h heartbeat
	if err := parseJSON(body, &h); err != nil {
		return err
	}
	l.clock.Observe(l.clock.Time(), h.Clock)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.remote = h
	if h.Ping != 0 {
		l.pongDue, l.ackDue = h.Ping, true
	}
	return nil
}

// readKind reads the kind from a frame. It returns nil if not both peers have
// this kind.
func (l *link) readKind(r *replica.Decoder) *kindLink {
	name := r.Text()
	i := slices.IndexFunc(l.kinds, func(k *kindLink) bool { return k.name == string(name) })
	if i < 0 {
		return nil
	}
	return l.kinds[i]
}

// readShard reads a shard number from a frame. If it is invalid, it returns 0.
func (k *kindLink) readShard(r *replica.Decoder) int { return r.Int(len(k.outgoing) - 1) }

// receiveProgress processes the peer's progress and continues from there.
// Progress that belongs to an earlier process of ours is ignored: the peer gets
// the whole shards.
func (k *kindLink) receiveProgress(r *replica.Decoder) {
	generation := r.Uint()
	if r.Int(shardsMax) != len(k.outgoing) || k.peerProgressKnown {
		r.Invalid = true
		return
	}
	k.peerProgressKnown = true
	for i := range k.outgoing {
		has := r.Uint()
		if _, newest := k.Digest(i); generation == k.ownGeneration && has <= newest {
			k.outgoing[i].sentUpTo, k.outgoing[i].ackedUpTo = has, has
			continue
		}
		k.restartFullSync(i)
	}
}

// receiveAck processes an acknowledgement and measures how fast the peer
// applies frames.
func (l *link) receiveAck(now time.Time, r *replica.Decoder) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if pong := int64(r.Uint()); !l.pingSentAt.IsZero() && pong == l.pingSentAt.UnixNano() {
		l.roundTrip, l.pingSentAt = now.Sub(l.pingSentAt), time.Time{}
	}
	frames := uint32(r.Uint())
	if frames-l.ackedFrames > l.sentFrames-l.ackedFrames {
		return errInvalidFrame // the peer acknowledges more than we have sent
	}
	if frames != l.ackedFrames {
		l.adaptWindow(now.Sub(l.sentAt[(frames-1)%unackedFramesMax]))
		l.ackedFrames = frames
	}
	for len(r.Bytes) > 0 {
		k := l.readKind(r)
		if k == nil {
			return errInvalidFrame
		}
		for range r.Int(shardsMax) {
			s := &k.outgoing[k.readShard(r)]
			s.ackedUpTo = max(s.ackedUpTo, min(r.Uint(), s.sentUpTo))
		}
	}
	if r.Invalid {
		return errInvalidFrame
	}
	return nil
}

// adaptWindow lets full syncs send more at a time to a fast peer and less to a slow
// one, so that changes do not wait behind a full sync.
func (l *link) adaptWindow(took time.Duration) {
	switch {
	case took < growWindowIfAckedWithin && l.fullSyncPartSize < replica.BatchSizeMax:
		l.fullSyncPartSize = min(replica.BatchSizeMax, 2*l.fullSyncPartSize)
	case took < growWindowIfAckedWithin:
		l.fullSyncWindow = min(fullSyncWindowMax, l.fullSyncWindow+1)
	case took > shrinkWindowIfAckedAfter && l.fullSyncWindow > 1:
		l.fullSyncWindow /= 2
	case took > shrinkWindowIfAckedAfter:
		l.fullSyncPartSize = max(fullSyncPartSizeMin, l.fullSyncPartSize/2)
	}
}

// applyFullSyncPart applies one frame of a full sync.
func (l *link) applyFullSyncPart(k *kindLink, r *replica.Decoder) error {
	shard, last, n := k.readShard(r), r.Int(1), r.Int(replica.BatchRecordsMax)
	if r.Invalid {
		return errInvalidFrame
	}
	changed, err := k.Apply(shard, n, r.Bytes) // without the lock, because this can take longer
	if err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.countAppliedLocked(k, n, changed)
	if last == 1 {
		k.incoming[shard].complete, k.incoming[shard].wasComplete = true, true
		k.queueAckLocked(shard)
	}
	return nil
}

func (l *link) countAppliedLocked(k *kindLink, records, changed int) {
	l.appliedFrames++
	l.ackDue = true
	l.counts.RecordsIn += uint64(records)
	l.counts.RecordsApplied[k.name] += uint64(changed)
}

func (k *kindLink) queueAckLocked(shard int) {
	if s := &k.incoming[shard]; !s.ackQueued {
		s.ackQueued = true
		k.shardsToAck = append(k.shardsToAck, shard)
	}
}

// applyChanges applies changes of one or several shards.
func (l *link) applyChanges(k *kindLink, r *replica.Decoder) error {
	records, changed, apply := 0, 0, k.Apply
	if relay, is := k.State.(replica.Relay); is && l.isProcess {
		apply = relay.Relay
	}
	for len(r.Bytes) > 0 {
		shard, from, upTo := k.readShard(r), r.Uint(), r.Uint()
		n, encoded := r.Int(replica.BatchRecordsMax-records), r.Text()
		if r.Invalid || upTo < from {
			return errInvalidFrame
		}
		c, err := apply(shard, n, encoded)
		if err != nil {
			return err
		}
		records, changed = records+n, changed+c
		l.recordApplied(k, shard, from, upTo)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.countAppliedLocked(k, records, changed)
	return nil
}

// recordApplied records that the changes up to upTo were applied. If changes
// before them are missing, it requests the whole shard.
func (l *link) recordApplied(k *kindLink, shard int, from, upTo uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := &k.incoming[shard]
	if s.appliedUpTo != from {
		l.counts.ChangeGapsIn++
		s.complete = false
		k.requestShard(shard)
	}
	s.appliedUpTo = upTo
	k.queueAckLocked(shard)
}

// requestShard requests a whole shard from the peer, unless it has been
// requested already.
func (k *kindLink) requestShard(shard int) {
	if !slices.Contains(k.shardsToRequest, shard) {
		k.shardsToRequest = append(k.shardsToRequest, shard)
	}
}

// compareDigests compares the peer's digests with ours and requests shards that
// differ.
//
// A shard is repaired only if the difference is the same twice, each time after
// both sides have applied all changes. Otherwise the reason is usually a change
// that is still on its way, and such a difference is another one each time.
func (l *link) compareDigests(k *kindLink, r *replica.Decoder, now time.Time) {
	k.differingShards = 0
	for i := range k.incoming {
		theirs, newest, applied := r.Uint(), r.Uint(), r.Uint()
		s := &k.incoming[i]
		ours, own := k.Digest(i)
		if r.Invalid || applied != own || !s.complete || s.appliedUpTo != newest || k.outgoing[i].needsFullSync {
			continue // changes are still on their way
		}
		before := s.digestDifference
		s.digestDifference = ours ^ theirs
		if s.digestDifference == 0 {
			continue
		}
		k.differingShards++
		if s.digestDifference != before || now.Before(s.repairAfter) {
			continue
		}
		if now.Sub(s.repairAfter) > 2*repairPauseMax {
			s.repairPause = 0 // the last repair was long ago
		}
		s.repairPause = min(repairPauseMax, max(repairPauseMin, 2*s.repairPause))
		s.repairAfter = now.Add(s.repairPause)
		s.digestDifference = 0 // the next comparison is a first one again
		l.counts.Repairs++
		k.requestShard(i)
	}
}
