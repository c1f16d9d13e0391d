#include "service/members/refusal_advice.h"

#include <string.h>

#include "base/mem.h"

/* The next step, for the codes whose response does not name one. */
static const struct {
	const char *code, *advice;
} steps[] = {
	{ "unauthenticated", "give it a token from `veena tokens create USER`" },
	{ "throttled", "give it a token from `veena tokens create USER`" },
	{ "held_back", "finish the upgrade; `veena health` names the older servers" },
	{ "bad_field", "correct its options, and restart it" },
};

static const char *find_step(const char *code, const char *member, bool is_worker, struct arena *arena)
{
	if (strcmp(code, "forbidden") == 0 && is_worker)
		return "add work:TOPIC to its user's grants with `veena users grant --add`";
	if (strcmp(code, "forbidden") == 0)
		return arena_printf(arena, "add member:%s to its user's grants with `veena users grant --add`", member);
	for (size_t i = 0; i < ARRAY_LEN(steps); i++)
		if (strcmp(code, steps[i].code) == 0)
			return steps[i].advice;
	return NULL;
}

/* The response is written for the broker, which knows its id. The operator needs a command that can be pasted. */
static const char *complete_command(const char *text, const char *member, struct arena *arena)
{
	const char *command = strstr(text, SVC_ADMIT_COMMAND);

	if (!command)
		return text;
	return arena_printf(arena, "%.*s" SVC_ADMIT_PREFIX " %s%s", (int)(command - text), text, member,
	                    command + strlen(SVC_ADMIT_PREFIX));
}

const char *svc_refusal_advise(const struct svc_answer *a, const char *member, bool is_worker, const char *cluster,
                               struct arena *arena)
{
	if (cluster[0])
		return arena_printf(arena,
		                    "the data belongs to cluster %s (%s); if this cluster replaces that one, run "
		                    "`veena recovery hold --predecessor %s`; otherwise correct the servers' address",
		                    cluster, a->code, cluster);
	const struct str error = svc_error_text(a, arena);
	const char *text = complete_command(arena_printf(arena, STR_FMT, STR_ARG(error)), member, arena);
	const char *step = find_step(a->code, member, is_worker, arena);
	const char *own_step = strstr(text, "; ");

	/* The code follows the cause. Health ends the line with a code of its own. */
	if (step)
		return arena_printf(arena, "%s (%s); %s", text, a->code, step);
	return own_step ? arena_printf(arena, "%.*s (%s)%s", (int)(own_step - text), text, a->code, own_step) : text;
}
