/* The choice of a Redis shard's data at a failover: contrib/redis/quorum.lua and contrib/redis/README.md.
 *
 * Three replicas. Any of them may be elected at any moment, and seals the others one by one while the old primary
 * continues to write. A server may crash, and once one disk loses its latest writes or goes back to a snapshot.
 * A restarted server may be unable to load its files, so that its agent responds without a position.
 *
 * Checked at each promotion: the new primary has every confirmed write. The one exception is a write whose two disks
 * are the one that failed and that of a replica which is down, and which the new primary has passed over.
 *
 * Not modelled: changes of the replica set, lost marks, corrupt files and older agents. spec/redis_quorum_spec.lua runs
 * the real code on histories with lost marks and corrupt files.
 *
 * Each of these options switches a rule off, and gives a counterexample:
 *   NO_SEAL           a sealed replica continues to follow the old primary
 *   NO_POSITION       among restarted replicas, the last primary is taken to be ahead
 *   TRUST_CLEAN_STOP  a disk from a clean stop counts as running
 *   RUNNING_AT_ONCE   a restarted replica counts as running before it has caught up
 *   SKIP_SLOW         a replica that is only slow is passed over
 *   SKIP_UNREAD       a replica that cannot load its files is passed over
 *   TRUST_DEPOSED     it is passed over for a running primary, also one of an earlier epoch */
#ifndef EPOCHS
#define EPOCHS 3
#endif
#ifndef WRITES
#define WRITES 2
#endif
#ifndef CRASHES
#define CRASHES 2
#endif

#define NONE 3
#define BIT(i) (1 << (i))
#define HAS(set, i) (((set) >> (i)) & 1)
#define COUNT(set) (HAS(set, 0) + HAS(set, 1) + HAS(set, 2) + HAS(set, 3))
/* The last mark and the writes so far. */
#define POSITION(r) (marked[r] * 8 + COUNT(data[r]))

/* Each replica's AOF: the set of its writes, and the epoch of its last mark. */
byte data[3], marked[3] = 1;
/* Its state.json: the highest epoch that it has joined, and whether it was the primary of that epoch. */
byte joined[3] = 1;
bit led[3];
/* Its agent's memory. `source` is the primary that it follows, or the replica itself if it accepts writes. */
byte source[3], promised[3] = 1;
byte running = 7, down;
/* The writes that a primary started with. Their clients are gone, so it confirms none of them. */
byte inherited[3];

/* The takeover in progress: the replicas that have responded, and what they reported. */
byte elected = NONE, epoch = 1, sealed, was_running, was_primary, seen_position[3], seen_joined[3];
/* Those that have crashed since they responded. They refuse to lend their data. */
byte changed;
/* The one that has responded without a position, if any. It does not count in `sealed`. */
byte unread = NONE;

byte written, confirmed, crashes, failed = NONE;
byte snapshot_of = NONE, old_data, old_marked, old_joined;
bit old_led;
hidden byte i, lacks, best, primary, missing, lost;

inline detach_followers(p) {
	for (i : 0 .. 2) {
		source[i] = (source[i] == p -> NONE : source[i])
	}
}

inline end_takeover() {
	elected = NONE; sealed = 0; was_running = 0; was_primary = 0; changed = 0; unread = NONE;
	for (i : 0 .. 2) {
		seen_position[i] = 0; seen_joined[i] = 0
	}
}

/* The follower copies the primary's data, except for `lacks`. WAIT then confirms what it has. */
inline replicate() {
	i = source[r];
	data[r] = data[i] & ~lacks;
	marked[r] = marked[i];
	confirmed = confirmed | (data[r] & ~inherited[i]);
#ifdef RUNNING_AT_ONCE
	running = running | BIT(r)
#else
	running = running | (lacks == 0 -> BIT(r) : 0)
#endif
}
#define LAST_WRITE(p) (HAS(data[p] & ~inherited[p], written - 1) -> BIT(written - 1) : 0)

#if defined(SKIP_UNREAD)
#define MAY_SKIP_UNREAD true
#elif defined(TRUST_DEPOSED)
#define MAY_SKIP_UNREAD HAS(was_running, primary)
#else
#define MAY_SKIP_UNREAD (HAS(was_running, primary) && seen_joined[unread] <= seen_joined[primary])
#endif

inline choose() {
	best = NONE; primary = NONE; missing = NONE;
	for (i : 0 .. 2) {
		if
		:: !HAS(sealed, i) -> missing = i
		:: HAS(sealed, i) && (COUNT(was_running) < 2 || HAS(was_running, i)) &&
		   (best == NONE || seen_position[i] > seen_position[best]) -> best = i
		:: else
		fi
	}
	for (i : 0 .. 2) {
		primary = (HAS(was_primary, i) && seen_joined[i] == seen_position[best] / 8 -> i : primary)
	}
#ifdef NO_POSITION
	best = (COUNT(was_running) < 2 && primary != NONE -> primary : best);
#endif
	if
	:: COUNT(was_running) >= 2 || sealed == 7
	:: else ->
		/* The replica that has responded and is not the best one must be known to have confirmed nothing more. */
		i = 3 - best - missing;
		if
		:: COUNT(sealed) == 2 &&
#ifndef SKIP_SLOW
		   (missing == unread -> MAY_SKIP_UNREAD : HAS(down, missing)) &&
#endif
		   seen_joined[best] <= seen_position[best] / 8 &&
		   (primary != NONE && seen_position[primary] == seen_position[best] &&
		    seen_joined[i] <= seen_joined[primary] ||
		    HAS(was_running, best) && seen_joined[i] < seen_position[best] / 8)
		:: else -> best = NONE
		fi
	fi
}

proctype replica(byte r) {
	do
	:: d_step { source[r] == r && written < WRITES -> data[r] = data[r] | BIT(written); written++ }

	/* Join the primary of the newest epoch that this agent knows. */
#define MAY_JOIN(p) (p != r && source[p] == p && source[r] == NONE && !HAS(down, r) && marked[p] >= promised[r])
#define JOIN(p) source[r] = p; promised[r] = marked[p]; joined[r] = marked[p]; led[r] = 0
	:: d_step { MAY_JOIN(0) -> JOIN(0) }
	:: d_step { MAY_JOIN(1) -> JOIN(1) }
	:: d_step { MAY_JOIN(2) -> JOIN(2) }
	:: d_step { source[r] != NONE && source[r] != r -> lacks = 0; replicate() }
	:: d_step { source[r] != NONE && source[r] != r && written > 0 && !(data[r] & LAST_WRITE(source[r])) ->
		lacks = LAST_WRITE(source[r]); replicate() }

	:: d_step { !HAS(down, r) && crashes < CRASHES ->
		crashes++; down = down | BIT(r); running = running & ~BIT(r); changed = changed | (sealed & BIT(r));
		source[r] = NONE; inherited[r] = 0; detach_followers(r);
		if :: elected == r -> end_takeover() :: else fi }
	/* An agent that starts learns the current epoch from veena. */
	:: d_step { HAS(down, r) -> down = down & ~BIT(r); promised[r] = epoch }

	:: d_step { snapshot_of == NONE && failed == NONE ->
		snapshot_of = r; old_data = data[r]; old_marked = marked[r]; old_joined = joined[r]; old_led = led[r] }
#define FAIL_DISK failed = r; data[r] = old_data; marked[r] = old_marked; snapshot_of = NONE
#define FORGET old_data = 0; old_marked = 0; old_joined = 0; old_led = 0
	:: d_step { snapshot_of == r && HAS(down, r) -> FAIL_DISK; FORGET }
	:: d_step { snapshot_of == r && HAS(down, r) -> FAIL_DISK; joined[r] = old_joined; led[r] = old_led; FORGET;
#ifdef TRUST_CLEAN_STOP
		running = running | BIT(r)
#endif
	}

	:: d_step { !HAS(down, r) && epoch < EPOCHS -> end_takeover(); epoch++; elected = r }
	:: d_step { elected != NONE && !HAS(down | sealed, r) && unread != r ->
		promised[r] = epoch;
#ifndef NO_SEAL
		source[r] = NONE; detach_followers(r);
#endif
		sealed = sealed | BIT(r); was_running = was_running | (running & BIT(r));
		was_primary = was_primary | (led[r] << r);
		seen_position[r] = POSITION(r); seen_joined[r] = joined[r] }
	:: d_step { elected != NONE && unread == NONE && !HAS(down | sealed | running, r) && source[r] == NONE ->
		promised[r] = epoch; unread = r; seen_joined[r] = joined[r] }
	:: d_step { elected == r && HAS(sealed, r) ->
		choose();
		if
		:: best != NONE && !HAS(changed, best) ->
			lost = confirmed & ~data[best];
			assert(lost == 0 || failed != NONE && missing != NONE && missing != failed && HAS(down, missing) &&
			       missing != unread && COUNT(was_running) < 2 && (lost & ~data[missing]) == 0);
			confirmed = confirmed & ~lost;
			data[r] = data[best]; inherited[r] = data[r]; marked[r] = epoch; joined[r] = epoch; led[r] = 1;
			detach_followers(r); source[r] = r; running = running | BIT(r);
			end_takeover()
		:: else
		fi }
	od
}

init {
	atomic { led[0] = 1; run replica(0); run replica(1); run replica(2) }
}
