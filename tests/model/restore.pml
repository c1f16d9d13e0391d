/* One partition under a recovery hold: src/fsm/protocol/restore.c and src/fsm/recovery/rehold.c.
 *
 * veena sees only reports, which become stale as the brokers continue. A restore forgets all of them, and the partition
 * may then resume from any reported log, because a better one may be late. A rehold does the same, except that the
 * former leader writes until it learns of it or its lease ends.
 *
 *   1. No truncation or deletion destroys the last copy of a committed record.
 *   2. Unless an operator chooses the log, a partition that was held again resumes with every committed record that it
 *      was serving.
 *
 * An unclean election gives up the records that the partition was serving, and no others. A fetch is atomic here;
 * partition.pml has its details. Not modelled: `quorum_acks`, logs without epochs, an epoch that is issued twice,
 * retention, disks that lose data, a leader that is named without a report, and the leases of the lost cluster.
 *
 * Bounds: N brokers, EPOCHS (at most 7), HOLDS (restores and reholds), and two records in a log.
 * Each of these options switches a rule off, and gives a counterexample:
 *   NO_REPORT          a broker that has not reported may follow
 *   NO_EPOCHS          a log that is not longer counts as a prefix
 *   TRUST_ELECTIONS    a log that ends in an older epoch counts as a prefix
 *   NO_FRESH_REPORTS   a rehold keeps the earlier reports
 *   NO_ROLE_END        the former leader reports while it still writes
 *   NO_SERVED_CHECK    a rehold resumes from a log that lacks served records */
#ifndef N
#define N 2
#endif
#ifndef EPOCHS
#define EPOCHS 4
#endif
#ifndef HOLDS
#define HOLDS 2
#endif

/* A log is two octal digits: the epochs of its records, or 0 for none. An epoch and an offset identify a record. */
#define HEAD(l) ((l) & 7)
#define TAIL(l) ((l) >> 3)
#define LENGTH(l) ((HEAD(l) > 0) + (TAIL(l) > 0))
#define LAST_EPOCH(l) (TAIL(l) -> TAIL(l) : HEAD(l))
#define RECORDS(l) ((1 << HEAD(l)) >> 1 | ((1 << TAIL(l)) >> 1) << 7)
#define IS_PREFIX(l, other) ((l) == 0 || (l) == HEAD(other) || (l) == (other))
#define UNKNOWN 255
#define NOBODY N
#define SELF (1 << _pid)

byte disk[N];
short committed;

byte report[N], resumed, first_epoch = 1, epoch = 1, holds;
byte leader, in_sync = 1; /* After a rehold, they are what the former leader still believes. */
bool is_held, is_writing = true;

hidden byte b;
hidden int stored;

/* veena compares only the last record, by its epoch and offset. */
#if defined(NO_EPOCHS)
#define IS_PROVEN(l, other) (LENGTH(l) <= LENGTH(other))
#elif defined(TRUST_ELECTIONS)
#define IS_PROVEN(l, other) (IS_PREFIX(l, other) || LAST_EPOCH(l) < LAST_EPOCH(other))
#else
#define IS_PROVEN(l, other) (TAIL(l) -> TAIL(l) == TAIL(other) : (l) == 0 || (l) == HEAD(other))
#endif
#ifdef NO_REPORT
#define IS_UNREPORTED_SAFE true
#else
#define IS_UNREPORTED_SAFE false
#endif
#ifdef NO_ROLE_END
#define MAY_REPORT true
#else
#define MAY_REPORT (!(is_held && leader == _pid && is_writing))
#endif
#ifdef NO_SERVED_CHECK
#define HAS_SERVED_RECORDS true
#else
#define HAS_SERVED_RECORDS IS_PROVEN(report[leader], report[_pid])
#endif
#define IS_SAFE(l) ((l) == UNKNOWN -> IS_UNREPORTED_SAFE : LAST_EPOCH(l) >= first_epoch || IS_PROVEN(l, resumed))
#define MAY_JOIN (!is_held && leader != _pid && IS_SAFE(report[_pid]))
#define MAY_RESUME (is_held && report[_pid] != UNKNOWN && !is_writing)

inline check_copies() {
	stored = 0;
	for (b : 0 .. N - 1) { stored = stored | RECORDS(disk[b]) };
	assert((committed & ~stored) == 0)
}

inline lead() {
	leader = _pid;
	in_sync = SELF;
	is_writing = true;
	epoch++
}

inline resume() {
	lead();
	is_held = false;
	resumed = report[_pid];
	first_epoch = epoch
}

inline hold() {
	is_held = true;
	resumed = 0;
	first_epoch = 0;
	holds++
}

inline forget_reports() {
	for (b : 0 .. N - 1) { report[b] = UNKNOWN }
}

active [N] proctype broker() {
	do
	/* The leader appends. It commits after evicting the followers that lack its records. */
	:: d_step { leader == _pid && is_writing && !TAIL(disk[_pid]) ->
		disk[_pid] = (disk[_pid] -> disk[_pid] | epoch << 3 : epoch) }
	:: d_step { leader == _pid && is_writing ->
		for (b : 0 .. N - 1) { in_sync = (disk[b] == disk[_pid] -> in_sync : in_sync & ~(1 << b)) };
		committed = committed | RECORDS(disk[_pid]) }

	/* A follower truncates, fetches and joins the in-sync set. A removed replica deletes its log. */
	:: d_step { MAY_JOIN && !IS_PREFIX(disk[_pid], disk[leader]) ->
		disk[_pid] = (TAIL(disk[_pid]) -> HEAD(disk[_pid]) : 0); check_copies() }
	:: d_step { MAY_JOIN && IS_PREFIX(disk[_pid], disk[leader]) ->
		disk[_pid] = (disk[_pid] -> disk[leader] : HEAD(disk[leader])) }
	:: d_step { MAY_JOIN && disk[_pid] == disk[leader] -> in_sync = in_sync | SELF }
	:: d_step { MAY_JOIN -> in_sync = in_sync & ~SELF; disk[_pid] = 0; check_copies() }

	/* A clean election, and an unclean one. */
	:: d_step { MAY_JOIN && epoch < EPOCHS && (in_sync & SELF) -> lead() }
	:: d_step { MAY_JOIN && epoch < EPOCHS && !(in_sync & SELF) ->
		committed = committed & ~(RECORDS(disk[leader]) & ~RECORDS(disk[_pid]));
		lead() }

	:: d_step { holds > 0 && MAY_REPORT -> report[_pid] = disk[_pid] }

	/* The partition resumes after a restore, or from the log that an operator has chosen. */
	:: d_step { MAY_RESUME -> resume() }
	/* It resumes by itself after a rehold. */
	:: d_step { MAY_RESUME && leader != NOBODY && report[leader] != UNKNOWN && HAS_SERVED_RECORDS ->
		assert((committed & RECORDS(disk[leader]) & ~RECORDS(disk[_pid])) == 0);
		resume() }
	od
}

active proctype veena() {
	do
	/* A restore. */
	:: d_step { holds < HOLDS && epoch < EPOCHS ->
		hold(); forget_reports(); leader = NOBODY; in_sync = 0; is_writing = false }
	/* A rehold, and the end of the former leader's role. */
	:: d_step { holds > 0 && holds < HOLDS && epoch < EPOCHS && !is_held ->
#ifndef NO_FRESH_REPORTS
		forget_reports();
#endif
		hold() }
	:: d_step { is_held && is_writing -> is_writing = false; in_sync = 0 }
	od
}
