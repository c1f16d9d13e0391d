/* One stateless shard and its workers: src/fsm/workers/ and docs/reference/workers.md.
 *
 * A heartbeat can be delayed for any time and delivered any number of times, and a response can be delayed or lost. A
 * worker uses its whole lease. The topic can be deleted and created again, and veena can be restored from a backup.
 * The target of a move warms the shard up, which can fail. Its report of that is as unreliable as any heartbeat.
 *
 *   1. At most one worker holds the shard under a valid lease.
 *   2. Each new owner has a higher token.
 *
 * Each NO_ option switches one rule off. */
#ifndef N
#define N 2
#endif
#ifndef TOKENS
#define TOKENS 2
#endif
#define LEASE 2
#define NOBODY N

/* veena. A timer counts down from when its entry was applied. `issued` stands for the clock. */
byte owner = NOBODY, target = NOBODY, token, last_token, issued, fence, timer[N];
bool has_registered[N], is_known[N], is_warm;

/* A worker, its last heartbeat and the response to one. Each `_left` is what remains of a lease that was counted from
 * when the heartbeat was sent. */
byte held[N], held_left[N], released[N];
bool has_request[N], has_response[N];
byte request_release[N], request_left[N], response_token[N], response_left[N];

byte newest_token, newest_owner, i;

#define HOLDS(w) (held[w] && held_left[w])
#define TICK(x) x = (x -> x - 1 : 0)

inline pass_on(successor) {
	owner = successor;
	target = NOBODY;
	is_warm = false;
	if
	:: owner != NOBODY && issued < TOKENS -> issued++; last_token++; token = last_token
	:: else -> owner = NOBODY; token = 0
	fi
}

inline forget(w) {
	is_known[w] = false;
	timer[w] = 0;
	if
	:: owner == w -> pass_on(target)
	:: target == w -> target = NOBODY; is_warm = false
	:: else
	fi
}

inline take_response(w) {
	has_response[w] = false;
	if
	:: response_token[w] && response_token[w] != released[w] && response_left[w] ->
		for (i : 0 .. N - 1) {
			assert(!HOLDS(i) || (i == w && held[w] == response_token[w]))
		}
		assert(response_token[w] > newest_token || (response_token[w] == newest_token && newest_owner == w));
		newest_token = response_token[w];
		newest_owner = w;
		held[w] = response_token[w];
		held_left[w] = response_left[w]
	:: else /* A shard that is not listed keeps the lease that it has. */
	fi;
	response_token[w] = 0;
	response_left[w] = 0;
	i = 0
}

inline apply_heartbeat(w) {
	timer[w] = LEASE;
	if
#ifdef NO_RELEASE_TOKEN
	:: owner == w && request_release[w] -> pass_on(target)
#else
	:: owner == w && request_release[w] == token -> pass_on(target)
#endif
	:: else
	fi;
	has_response[w] = true;
	response_token[w] = (owner == w -> token : 0);
	response_left[w] = request_left[w]
}

active [N] proctype worker() {
	do
	:: d_step { !has_registered[_pid] -> has_registered[_pid] = true; is_known[_pid] = true; timer[_pid] = LEASE }
	:: d_step {
		has_registered[_pid] ->
		has_request[_pid] = true; request_release[_pid] = released[_pid]; request_left[_pid] = LEASE
	}
	:: d_step { has_request[_pid] && is_known[_pid] -> apply_heartbeat(_pid) }
#ifdef NO_SEND_TIME
	:: d_step { has_response[_pid] -> response_left[_pid] = LEASE; take_response(_pid) }
#else
	:: d_step { has_response[_pid] -> take_response(_pid) }
#endif
	:: d_step { held[_pid] -> released[_pid] = held[_pid]; held[_pid] = 0; held_left[_pid] = 0 }
	/* What veena decides about this worker */
	:: d_step { is_known[_pid] && !timer[_pid] -> forget(_pid) }
	:: d_step { is_known[_pid] && owner == NOBODY && !fence -> pass_on(_pid) }
	:: d_step { is_known[_pid] && owner != NOBODY && owner != _pid -> target = _pid; is_warm = false }
	/* The end of a warm-up only asks the owner for a release, which a worker may send at any time anyway. */
	:: d_step { target == _pid && has_request[_pid] && !is_warm -> is_warm = true }
	:: d_step { target == _pid && has_request[_pid] && !is_warm -> target = NOBODY }
#ifdef NO_RELEASE
	:: d_step { target == _pid && is_warm -> pass_on(_pid) }
#endif
	od
}

active proctype world() {
	do
	:: d_step {
		TICK(fence);
		for (i : 0 .. N - 1) {
			TICK(timer[i]); TICK(held_left[i]); TICK(request_left[i]); TICK(response_left[i])
		}
		i = 0
	}
	:: d_step { /* The topic is deleted and created again. Its shard stays with its owner until it is released. */
		target != NOBODY ->
		target = NOBODY;
		is_warm = false
	}
	:: d_step { /* The same before format 9. */
		owner != NOBODY ->
		pass_on(NOBODY);
#ifndef NO_DELETE_FENCE
		fence = LEASE
#endif
	}
	:: d_step { /* veena is restored. */
		pass_on(NOBODY);
		for (i : 0 .. N - 1) {
			is_known[i] = false; timer[i] = 0
		}
		i = 0;
#ifdef NO_CLOCK
		last_token = 0;
#endif
#ifndef NO_RESTORE_FENCE
		fence = LEASE
#endif
	}
	od
}
