#include "service/auth/work_grants.h"

#include "fsm/workers/workers.h"

static void add_once(struct buf *list, struct str topic)
{
	if (!str_is_among(topic, (const struct str *)list->data, list->len / sizeof(topic)))
		buf_put(list, &topic, sizeof(topic));
}

/* Appends the part of a name or pattern that the caller may work on. Returns false if there is none. */
static bool add_permitted(const struct rights *rights, struct str wanted, struct buf *list)
{
	const struct grant *grants = rights->user.grants.items;
	bool has_part = false;

	if (rights_may(rights, "work", wanted)) {
		add_once(list, wanted);
		return true;
	}
	for (const struct grant *g = grants; g < grants + rights->user.grants.count; g++) {
		for (size_t i = 0; str_is(g->action, "work") && i < g->patterns.count; i++) {
			if (!pattern_matches(wanted, g->patterns.items[i]))
				continue;
			add_once(list, g->patterns.items[i]);
			has_part = true;
		}
	}
	return has_part;
}

struct str work_grants_narrow(const struct rights *rights, struct str_list wanted, bool is_registered, struct buf *list)
{
	for (const struct str *item = wanted.items; item < wanted.items + wanted.count; item++)
		if (!add_permitted(rights, *item, list) && !(is_registered && pattern_has_wildcard(*item)))
			return *item;
	return list->len == 0 && wanted.count > 0 ? wanted.items[0] : STR_LIT("");
}

struct str_list work_grants_split(struct str topics, struct str items[static WORKER_TOPICS_MAX])
{
	size_t count = 0;

	while (count < WORKER_TOPICS_MAX && fsm_names_next(&topics, &items[count]))
		count++;
	return (struct str_list){ items, count };
}

bool work_grants_suffice(const struct rights *rights, struct str topics)
{
	struct str items[WORKER_TOPICS_MAX];
	struct buf list = { 0 };
	const struct str refused = work_grants_narrow(rights, work_grants_split(topics, items), true, &list);

	buf_fini(&list);
	return refused.len == 0;
}
