/* Disks that are replaced, go back in time or change hands, and the operator who deals with a refused broker. */
#include "fleet.h"

static struct broker_disk *snapshots[BROKERS_MAX];

/* Most of a disk is unused, so only what is in use is copied. */
static void copy_disk(struct broker_disk *to, const struct broker_disk *from)
{
	memcpy(to, from, offsetof(struct broker_disk, partitions));
	for (int p = 0; p < PARTITIONS_MAX; p++) {
		const struct stored_partition *s = &from->partitions[p];
		memcpy(&to->partitions[p], s,
		       offsetof(struct stored_partition, log.records) + s->log.end * sizeof(struct log_record));
	}
}

static struct broker_disk *clone_disk(const struct broker_disk *from)
{
	struct broker_disk *copy = arena_alloc(&fleet.arena, sizeof(*copy));
	copy_disk(copy, from);
	return copy;
}

static void format_disk(struct broker *b)
{
	static struct broker_disk empty;
	world_trace("%s gets a new disk", b->name);
	empty.store_id = ++fleet.last_store_id;
	copy_disk(&b->disk, &empty);
}

static void damage_all(const struct broker *b)
{
	for (int p = 0; p < fleet.partition_count; p++)
		ledger_on_damage(b, p);
}

bool disks_is_new(const struct broker *b)
{
	for (int p = 0; p < fleet.partition_count; p++)
		if (b->disk.partitions[p].present || b->disk.partitions[p].log.end)
			return false;
	return !b->disk.cluster[0];
}

/* The old disk is either destroyed, or merely not mounted. */
void disks_replace(struct broker *b, int p)
{
	(void)p;
	fault_crash(b, fault_draw_duration_us());
	if (!b->own_disk && !b->accepts_loss && one_in(3)) {
		b->own_disk = clone_disk(&b->disk);
	} else if (!b->own_disk) {
		damage_all(b);
		b->accepts_loss |= one_in(2);
	}
	format_disk(b);
}

/* ---- Going back in time ---- */

void disks_take_snapshot(struct broker *b)
{
	if (!b->own_disk)
		snapshots[b->number] = clone_disk(&b->disk);
}

/* A 0.1.0 broker has no clean-shutdown marker, so nothing can reveal its older disk after a shutdown. */
void disks_revert(struct broker *b)
{
	const struct broker_disk *snapshot = snapshots[b->number];
	if (!snapshot || snapshot->store_id != b->disk.store_id || b->own_disk || is_legacy(b))
		return;
	broker_exit(b);
	world_trace("%s gets an older snapshot of its disk", b->name);
	damage_all(b);
	copy_disk(&b->disk, snapshot);
	if (one_in(2))
		snapshots[b->number] = NULL;
}

enum action { SNAPSHOT, REVERT, MOUNT, LOSE_LOG };

/* Only protocol_4 notices this after a clean stop. */
static void lose_log(struct broker *b, int p)
{
	if (b->generation >= PROTOCOL_4 && b->disk.partitions[p].marked_end && !b->own_disk &&
	    b->disk.partitions[p].log.end)
		storage_damage(b, p, one_in(2) ? 0 : (uint32_t)world_draw(b->disk.partitions[p].log.end));
}

static void mount(struct broker *b, const struct broker_disk *disk)
{
	/* Only protocol_3 promises that a store keeps its member. */
	if (b->generation < PROTOCOL_3 || b->accepts_loss)
		return;
	world_trace("%s gets disk-%u", b->name, disk->store_id);
	if (!b->own_disk && disk->store_id == b->disk.store_id)
		damage_all(b); /* Another copy of its own disk has the same identity, just as an older snapshot does. */
	else if (!b->own_disk)
		b->own_disk = clone_disk(&b->disk);
	copy_disk(&b->disk, disk);
}

/* Run `action` once the broker's process has ended. */
static void when_down(uint64_t number, uint64_t action, void *arg)
{
	struct broker *b = &fleet.brokers[number];
	if (w.healing || !suffers(b, DOWN))
		return;
	if (b->process.running)
		world_at(20 * MS, when_down, number, action, arg);
	else if (action == SNAPSHOT)
		disks_take_snapshot(b);
	else if (action == REVERT)
		disks_revert(b);
	else if (action == LOSE_LOG)
		lose_log(b, (int)((struct partition_id *)arg - fleet.partitions));
	else
		mount(b, arg);
}

/* A snapshot is taken either of a running broker, or of a stopped one with its marker. */
void disks_go_back(struct broker *b, int p)
{
	const bool reverts = snapshots[b->number] && !one_in(4);
	(void)p;
	if (!reverts && one_in(2)) {
		disks_take_snapshot(b);
		return;
	}
	fault_halt(b, 300 * MS + fault_draw_duration_us());
	when_down((uint64_t)b->number, reverts ? REVERT : SNAPSHOT, NULL);
}

/* All replicas shut down, and `b` returns first. */
static void stop_all(const struct broker *b, int p)
{
	const broker_set replicas = fleet.metadata->partitions[p].replicas | set_of(b->number);
	for (int i = 0; i < fleet.count; i++) {
		if (!set_has(replicas, i))
			continue;
		broker_stop(&fleet.brokers[i]);
		fault_begin_outage(&fleet.brokers[i], DOWN, 600 * MS + (i == b->number ? 0 : world_draw(2 * SECOND)));
	}
}

void disks_stop_all_and_go_back(struct broker *b, int p)
{
	stop_all(b, p);
	when_down((uint64_t)b->number, REVERT, NULL);
}

void disks_lose_one_log(struct broker *b, int p)
{
	stop_all(b, p);
	when_down((uint64_t)b->number, LOSE_LOG, &fleet.partitions[p]);
}

/* ---- Changing hands ---- */

/* The broker's disk is copied to another broker, or swapped with that one's. The other may never have started. */
void disks_change_hands(struct broker *b, int p)
{
	struct broker *other = fault_choose_broker(all_brokers() & ~set_of(b->number));
	(void)p;
	if (b->generation < PROTOCOL_3 || b->own_disk || other->own_disk)
		return;
	if (other->generation >= PROTOCOL_3 && one_in(2)) {
		fault_halt(b, 300 * MS + fault_draw_duration_us());
		world_at(0, when_down, (uint64_t)b->number, MOUNT, clone_disk(&other->disk));
	}
	fault_halt(other, 300 * MS + fault_draw_duration_us());
	when_down((uint64_t)other->number, MOUNT, clone_disk(&b->disk));
}

/* ---- The operator ---- */

static void wipe(struct broker *b)
{
	for (int p = 0; p < fleet.partition_count && !b->own_disk; p++)
		ledger_on_deletion(b, p, 0);
	damage_all(b);
	format_disk(b);
}

/* After a restore, a copy of the disk may have registered first. The operator wipes the copy, not the original. */
static bool wipe_copies(const struct broker *original)
{
	bool found = false;
	for (struct broker *b = fleet.brokers; b < fleet.brokers + fleet.count; b++) {
		if (b == original || b->own_disk || b->disk.store_id != original->disk.store_id)
			continue;
		broker_exit(b);
		damage_all(b);
		format_disk(b);
		b->accepts_loss = found = true;
	}
	return found;
}

static bool is_from_earlier_cluster(const struct broker *b)
{
	return fleet.timeline > 0 && b->disk.cluster[0] && strcmp(b->disk.cluster, fleet.cluster) != 0;
}

/* The operator finds the right disk, or insists on the one that is mounted, and wipes it if that fails too. */
void disks_on_refusal(struct broker *b, const struct call *c)
{
	const struct str code = c->code;
	const bool removed = str_is(code, "member_removed");
	if (!removed && !str_starts(code, STR_LIT("store_")))
		return;
	/* A broker with an empty disk keeps trying, and the operator is in no hurry. */
	if (str_is(code, "store_changed") && body_flag(c->request.body, "empty") && !one_in(w.healing ? 8 : 40))
		return;
	if (!fleet.calm && !b->accepts_loss && one_in(4)) {
		operator_admit(b, 0);
		return;
	}
	broker_exit(b);
	fault_begin_outage(b, DOWN, removed ? KEEP_US : world_draw(500 * MS));
	if (fleet.rolled_back)
		return; /* The alarm comes first. */
	if (removed && is_from_earlier_cluster(b) && !metadata_at(c->index)->recovery) {
		/* The removal may be a stale fact from the backup. A hold admits the broker for review. */
		operator_hold(b, 0);
		fault_begin_outage(b, DOWN, 100 * MS);
		return;
	}
	if (b->own_disk && !b->accepts_loss && (removed || one_in(2))) {
		world_trace("%s gets its own disk back", b->name);
		copy_disk(&b->disk, b->own_disk);
		b->own_disk = NULL;
	} else if (!b->own_disk && str_is(code, "store_in_use")) {
		/* If two brokers swapped disks after the backup, each waits for the other until one is removed. */
		if (!wipe_copies(b) && w.healing && one_in(16))
			operator_declare_lost(b, 0);
	} else if (removed || b->accepts_loss) {
		wipe(b);
		b->fresh = removed;
	} else {
		b->accepts_loss = true;
	}
}
