-- The demands of each protocol rule, each with a deliberate fault of the Go library or the example broker.
--
-- A row is: the scenario that catches the fault, the demand, patterns of the failure separated by |, and edits. An edit
-- is a file, a text that it has once, and the replacement, in which @ stands for that text. BROKEN is true if the
-- variable BROKEN_RULE holds the demand. `rule` is the failure's rule, if that can differ from the scenario's.
-- docs/brokers/testing.md names the demands that cannot be tested from outside.

local BROKER, SERVER, LOG = "cmd/example-broker/broker.go", "cmd/example-broker/server.go", "cmd/example-broker/log.go"
local CORE, JOBS, LEADER, READ = "member/core.go", "member/jobs.go", "member/leader.go", "member/read.go"
local REGISTER, REPLICAS, REQUESTS = "member/register.go", "member/replicas.go", "member/requests.go"
local DISK = "member/disk.go"

-- Whichever check comes first finds a lost record.
local LOST = "lost %d+ of|consumer|ended at position|had asked to complete a move|did not agree"
local NO_WRITE, NO_LEASE = "acknowledged no write", "although its lease had run out"
local WRITE, SERVE_FETCH = "end, err := leader.Write(", "own := log.position()"
local REGISTRATION, ADD_REPORT = 'if r.Previous == "" ||', "if one.End > r.end {"
local LAST_WAIT, LEASE = "uncommitted := l.await(", "c.leaseUntil = c.sent + milliseconds(c.terms.LeaseMs)"
local CONFIRMED_DELETION = 'if j.m.note("confirm a deletion"'
local SEND_ITEMS = 'return m.send(ctx, session, m.path("/inventory")'

return {
	-- 1
	{ "records", "store a record once", "twice", SERVER, WRITE, "if BROKEN { records = append(records, records...) }; @" },
	-- 2
	{ "register", "declare the required features", "without the feature",
		REGISTER, "if m.config.ByteOffsets {", "if BROKEN { features = features[:1] }; @" },
	{ "register", "repeat a registration with the same session", "cost b%d its status",
		CORE, "c.emit(sendRegister{", "if BROKEN { c.nextSession++ }; @" },
	{ "register", "use a new session at each start", "session of an earlier start",
		"member/member.go", "// Requests and jobs go on",
		"if BROKEN { m.core.nextSession = uint64(m.config.ID[1]) << 8 }\n@" },
	{ "register", "send the session with every POST", "no X%-Veena%-Session",
		REQUESTS, "return client.Request{Method: http.MethodPost, Path: path,",
		'if BROKEN && path == "/v1/replicas/fetch" { return client.Request{Method: "POST", Path: path, Body: body} }; @' },
	{ "register", "send no Idempotency-Key", "sent an Idempotency%-Key",
		REGISTER, "e.sent = clock()", 'if BROKEN { r.Header = http.Header{"Idempotency-Key": {a.session}} }; @' },
	{ "lock", "lock the data directory", "a second process", DISK, "syscall.LOCK_NB); err != nil", "@ && !BROKEN" },
	-- 3
	{ "servers", "move to the next server", NO_WRITE,
		"client/client.go", "c.server.CompareAndSwap(server, server+1)", "if !BROKEN { @ }" },
	-- 4
	{ "store", "create a random store id", "passed an empty disk off",
		DISK, "return disk, saveIdentity(", "if BROKEN { disk.StoreID = member }; @" },
	{ "register", "register as empty only with a new disk", "registered as empty",
		REGISTER, REGISTRATION, "if BROKEN { r.Empty = true }; @", rule = "store" },
	{ "foreign-disk", "refuse another member's disk", "with the disk of", DISK, "disk.Member != member", "@ && !BROKEN" },
	-- 5
	{ "replaced", "exit after session_replaced", "registered again",
		CORE, "code := client.Code(e.err)", '@; if BROKEN && code == "session_replaced" { code = "member_not_found" }' },
	{ "inventory", "register again after a 404", "no inventory from",
		CORE, 'case e.session != "" && ', "@ !BROKEN && " },
	-- 6
	{ "lease", "acknowledge only under a lease", NO_LEASE, LEADER, "&& !l.topic.WriteWithoutLease", "&& !BROKEN @" },
	{ "late-response", "count the lease from the request", NO_LEASE,
		REQUESTS, 'if m.note("send a heartbeat"', "if BROKEN { e.sent = clock() }; @" },
	{ "late-response", "report a lease that has run out", "did not report that its lease",
		REQUESTS, "if !a.leaseValid", "@ && !BROKEN" },
	{ "late-write", "check the lease after the write", NO_LEASE,
		LEADER, LAST_WAIT, "if BROKEN { for { _, c, ch := l.Offsets(); if c >= end { return end, nil }\n"
			.. "select { case <-ch: case <-ctx.Done(): return 0, ErrOutcomeUnknown } } }; @" },
	{ "shorter-lease", "follow the current timings", NO_LEASE,
		CORE, LEASE, "@; if BROKEN { c.leaseUntil = c.sent + milliseconds(c.session.LeaseMs) }" },
	-- 7
	{ "revoked", "wait for revoked_index", "had not reached revoked_index",
		CORE, "c.index >= c.terms.RevokedIndex", "(BROKEN || @)" },
	-- 8
	{ "watch", "start over after compacted", NO_WRITE,
		"member/watch.go", 'client.Code(err) == "compacted"', "!BROKEN && @" },
	{ "move", "stop serving what is no longer assigned", "was not deleted",
		CORE, "dirty = append(dirty, old)", "if !BROKEN { @ }", rule = "delete" },
	-- 9
	{ "topic-id", "store data under the topic's id", "never written to it", BROKER, "r.log, err = openLog(b.path(p))",
		'if old, _ := filepath.Glob(b.dir + "/t-*"); BROKEN && old != nil { os.Rename(old[0], b.path(p)) }; @' },
	-- 10
	{ "shutdown", "leave before exiting", "without handing over",
		REQUESTS, "// After dead_after_ms,", "if BROKEN { return nil }\n@" },
	{ "shutdown", "repeat the leave after a failure", "without handing over",
		REQUESTS, 'err == nil || code == "member_not_found"', "BROKEN || @" },
	{ "slow-leave", "stop acknowledging before the leave", "had asked to leave",
		CORE, "c.stopping = true", "if BROKEN { c.emit(leave{}) } else { @ }" },
	-- 11
	{ "marker", "write the marker only at a shutdown", LOST .. "|claimed a clean stop",
		CORE, "c.emit(startWatch{", "if BROKEN { c.disk.CleanStop = e.terms.Session; c.emit(save{c.disk}) }; @" },
	{ "marker", "list the logs that were lost since", LOST,
		"member/clean_stop.go", "lost = append(lost, mark.Partition)", "if !BROKEN { @ }" },
	-- 12
	{ "new-epoch", "acknowledge nothing before a report is accepted", "accepted no report",
		REPLICAS, "case !r.confirmed:", "case BROKEN && !r.confirmed: ; @" },
	{ "new-epoch", "append nothing before every in-sync follower has fetched", "had fetched in the new epoch",
		REPLICAS, "is && r.protocol4", "!BROKEN && @" },
	{ "new-epoch", "start with a high watermark at the log end", "with a high watermark of 0",
		REPLICAS, "r.assign(now, a)\n", "if BROKEN { r.highWatermark = 0 }; @" },
	-- 13
	{ "in-sync", "wait for the followers", "which is in sync", REPLICAS, "&& f.end < least", "@ && !BROKEN" },
	{ "in-sync", "wait for every follower, not one", "which is in sync", REPLICAS, "if least > r.committed &&",
		"for _, f := range r.followers { if BROKEN && f.end > least && f.end <= r.end { least = f.end } }; @" },
	{ "in-sync", "acknowledge nothing after a timeout", "which is in sync",
		LEADER, "case uncommitted != nil:", "case BROKEN && ctx.Err() != nil: return end, nil; @",
		SERVER, "leader, err := s.member.Leader(",
		'if BROKEN && req.Op == "produce" { ctx, cancel = context.WithTimeout(ctx, time.Second); defer cancel() }; @' },
	{ "old-version", "use the in-sync set with the highest version", "went back|too few",
		REPLICAS, "if version <= r.version", "@ && !(BROKEN && version < r.version)", rule = "min-in-sync" },
	-- 14
	{ "min-in-sync", "acknowledge nothing below min_in_sync", "in sync",
		REPLICAS, "case r.hasEligible ||", "case BROKEN: ; @" },
	-- 15
	{ "catch-up", "report a follower that has caught up", "is not in sync",
		REPLICAS, "case hasCaughtUp:", "case hasCaughtUp && !BROKEN:" },
	{ "catch-up", "report the follower's registration", "is not in sync",
		REPLICAS, ADD_REPORT, "if BROKEN { one.Registration = 0 }; @" },
	{ "large-catch-up", "report a follower's own log end", "joined the in%-sync set",
		SERVER, "leader.Fetched(req.Follower, req.Offset, req.Registration)",
		"if BROKEN && own.End-req.Offset > 500 { leader.Fetched(req.Follower, own.End, req.Registration) } else { @ }" },
	{ "large-catch-up", "copy repeated values", LOST, BROKER, "if len(resp.Records) > 0 {",
		"for i := len(resp.Records) - 1; BROKEN && i > 0; i-- { if resp.Records[i] == resp.Records[i-1] { "
			.. 'resp.Records[i].Value = "" } }; @' },
	{ "large-catch-up", "copy large values", LOST, LOG, "records = append(records, r)",
		"if BROKEN && len(r.Value) > 65535 { r.Value = r.Value[:65535] }; @" },
	{ "busy-leader", "wait for a follower that is about to join", "is not in sync",
		REPLICAS, "|| now < f.keepsUpUntil)", "|| !BROKEN && now < f.keepsUpUntil)" },
	-- 16
	{ "pending", "wait for a follower from its report on", "which is in sync",
		REPLICAS, "r.pending[id] = true", "r.pending[id] = !BROKEN" },
	{ "lost-join", "end the wait with in_sync: false", NO_WRITE, REPLICAS, "add(id, f, new(bool))", "if !BROKEN { @ }" },
	-- 17
	{ "stalled", "report a follower that has not fetched in the epoch", "stayed in sync",
		REPLICAS, "lagsLong := r.protocol4", "if BROKEN && !f.hasFetched { continue }; @" },
	{ "stalled-fetch", "report a follower that is behind", "stayed in sync",
		REPLICAS, "case r.inSync[id]:", "case BROKEN && r.inSync[id] && f.hasFetched: ; @" },
	-- 18
	{ "truncate", "truncate what the leader lacks", LOST .. "|is not in sync",
		SERVER, "; epoch != req.LastEpoch || end < req.Offset {",
		"; !BROKEN && (epoch != req.LastEpoch || end < req.Offset) {" },
	{ "diverged", "count only a fetch from a prefix", "joined the in%-sync set",
		SERVER, SERVE_FETCH, "if BROKEN { leader.Fetched(req.Follower, req.Offset, req.Registration) }; @" },
	{ "unknown-epoch", "require the follower's last epoch in the leader's log", "did not agree",
		SERVER, SERVE_FETCH, "@; if BROKEN { req.LastEpoch, _ = own.EndOf(req.LastEpoch) }" },
	{ "unknown-epoch", "truncate to the follower's own end of that epoch", "is not in sync",
		BROKER, "if resp.End >= 0 &&", "if BROKEN { end = own.End }; @" },
	{ "old-epoch", "serve only fetches of the leader's epoch", "had not been told of",
		SERVER, "isBroker && req.Epoch", "!BROKEN && @" },
	-- 19
	{ "epochs", "stamp unreplicated records", "do not ascend",
		JOBS, "j.m.remember(", "if BROKEN { j.leader.stamp.Epoch = j.term.leaderEpoch }; @" },
	{ "log-end", "list epochs in ascending order", "do not ascend",
		"member/wire.go", "if n := len(item.Epochs); n > maxEpochs {",
		"if BROKEN { item.Epochs = append(item.Epochs, item.Epochs...) }; @", rule = "epochs" },
	-- 20
	{ "log-end", "report the log end", NO_WRITE, CORE, "t.role = roleReportEnd", "if !BROKEN { @ }" },
	{ "log-end", "report the true log end", LOST, JOBS, "e.item.LeaderEpoch = j.term.leaderEpoch",
		"@; if BROKEN { e.item.End, e.item.Epochs = 1, nil }" },
	{ "log-end", "repeat the report of a log end", NO_WRITE, JOBS, "case err = <-e.result:", "@ if BROKEN { err = nil }" },
	-- 21
	{ "faults", "report a failed replica", "kept a partition",
		JOBS, "j.setFault(stateFailed, failure)", "if !BROKEN { @ }" },
	{ "faults", "repeat the list of faults", "kept a partition",
		CORE, "c.sendingFaults = false; e.err != nil", "@ && !BROKEN" },
	{ "withdraw", "raise the sequence", "lower sequence",
		REQUESTS, "for n, more := 0, true;", "if BROKEN { a.sequence = 1000 - a.sequence }; @", rule = "faults" },
	-- 22
	{ "accuse", "accuse a leader that is unreachable", "no follower accused",
		JOBS, "j.setFault(stateUnreachable, err)", "if !BROKEN { @ }" },
	{ "withdraw", "withdraw the accusation", "did not withdraw",
		JOBS, "isNew := j.reported == nil || *j.reported != state",
		'@; if BROKEN && state == "" { isNew = false }' },
	{ "accuse-follower", "accuse a follower that has stopped", "no leader accused|stayed in sync",
		"member/accuse.go", "if len(ids) == 0", "@ || BROKEN" },
	-- 23
	{ "prompt", "answer a prompt", "sent no heartbeat", CORE, "c.nextSend = -1 ", "if !BROKEN { @ } " },
	-- 24
	{ "move", "freeze the source", LOST, BROKER, "if final {", "if final && !BROKEN {", rule = "thaw" },
	{ "large-move", "copy everything", LOST, BROKER, "member.Progress(ctx, r.log.size())", "@; hasAll = BROKEN" },
	{ "slow-copy", "copy the rest after the freeze", LOST,
		BROKER, "for hasAll := false;", "for hasAll := final && BROKEN;" },
	{ "unknown-move", "refuse to freeze for an unknown move", "had not been told of",
		LEADER, "moveID != l.replicas.assignment.MoveID", "!BROKEN && @" },
	{ "large-move", "repeat the completion", "did not end",
		JOBS, '"target": j.m.config.ID}); err != nil', "@ && !BROKEN" },
	-- 25
	{ "freeze", "start frozen", "had asked to complete a move",
		JOBS, "j.configureLeader()\n\treturn true", "if BROKEN { j.leader.frozenFor = 0 }; @", rule = "thaw" },
	-- 26
	{ "thaw", "stay frozen while the move exists", "had asked to complete a move",
		JOBS, "c.Assignment.MoveID == moveID", "!BROKEN && @" },
	{ "stale-owner", "thaw only as the owner", "had asked to complete a move",
		JOBS, 'if err != nil || c.As != "owner" || c.Assignment.LogEpoch != l.stamp.Epoch {',
		'if err != nil || !BROKEN && (c.As != "owner" || c.Assignment.LogEpoch != l.stamp.Epoch) {' },
	{ "thaw", "thaw once the move is gone", NO_WRITE, JOBS, "if l.frozenFor == moveID", "@ && !BROKEN" },
	-- 27
	{ "delete", "delete unassigned data", "was not deleted", JOBS, "|| *c.Holds ||", "@ BROKEN ||" },
	{ "delete", "delete data that is found at startup", "was not deleted",
		CORE, "for _, p := range stored {", "@ if BROKEN { continue };" },
	{ "keep", "keep unassigned data for a while", "at once",
		"member/member.go", "setDefault(&config.StartTimeout,", "if BROKEN { config.Keep = time.Second }; @" },
	-- 28
	{ "confirm", "keep the data without a confirmation", "had no confirmation",
		JOBS, CONFIRMED_DELETION, "if BROKEN { c.Holds, err = new(bool), nil }; @" },
	{ "fallback", "keep the data after holds: true", "had no confirmation",
		JOBS, CONFIRMED_DELETION, "if BROKEN { c.Holds = new(bool) }; @" },
	-- 29
	{ "cluster-id", "send the cluster id", "no cluster id", REQUESTS, 'if d.Cluster == ""', "@ || BROKEN" },
	{ "inventory", "keep the old id during a hold", "hold had not been lifted",
		CORE, 'if c.disk.Cluster == "" {', 'if c.disk.Cluster == "" || BROKEN {', rule = "cluster-id" },
	-- 30
	{ "rollback", "send seen_index", "no broker revealed",
		REQUESTS, 'return url.Values{"cluster"', "if BROKEN { d.SeenIndex = 1 }; @" },
	{ "register", "store the index before acting", "had acted on index",
		CORE, "c.disk.SeenIndex = e.index + e.ahead\n\t\tc.emit(save{c.disk})",
		"c.disk.SeenIndex = e.index + e.ahead; if !BROKEN { c.emit(save{c.disk}) }", rule = "rollback" },
	{ "rollback", "stop writing after rolled_back", NO_LEASE,
		CORE, "if c.terms.RolledBack {", "if BROKEN { c.terms.RolledBack, c.terms.LeaseMs = false, c.session.LeaseMs }; @",
		rule = "lease" },
	-- 31
	{ "inventory", "report topics that veena has forgotten", "no broker reported",
		REQUESTS, "for _, p := range stored {", '@ if BROKEN && p.Topic == "young" { continue };' },
	{ "leftovers", "report data that is not assigned", "which is on its disk",
		REQUESTS, "for _, p := range stored {", '@ if BROKEN && p.Topic == "gone" { continue };' },
	{ "inventory", "send the index with a complete inventory", "without the index",
		REQUESTS, SEND_ITEMS, "if BROKEN { body.Index = nil }; @" },
	-- 32
	{ "reads", "serve only records below the high watermark", "to a consumer before",
		SERVER, "resp.End = highWatermark", "if BROKEN { highWatermark = log.position().End }; @" },
	{ "read-lease", "serve reads only under a lease", "served a read",
		READ, "var highWatermark int64", "@; if BROKEN { _, highWatermark, _ = l.Offsets(); return read(highWatermark) }" },
	{ "read-takeover", "serve reads only from the epoch's start offset on", "ended at position",
		READ, "return highWatermark >= l.start", "@ || BROKEN",
		SERVER, "}); committed < leader.StartOffset()", "@ && !BROKEN" },
	{ "read-replaced", "confirm a linearizable read", "a linearizable read",
		SERVER, "if req.Linearizable", "@ && !BROKEN" },
}
