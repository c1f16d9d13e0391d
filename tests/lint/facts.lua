-- tests/lint/facts.lua - how much of what is known of Narad's metadata plane has a test here: CI prints it.
--
--   lua5.4 tests/lint/facts.lua ROOT [--list]      fails when something has none; --list says what has
--
-- Two counts. Paths, fields, bounds and status codes of its HTTP API are looked up in the lists of requests that the
-- cluster tests play (facts_api.lua). Edge cases are named by the tests that stand for them.
--
-- veena takes Narad's place in a cluster, so what Narad's tests hold its state machine, gate, members and remotes to
-- holds here too. A test names the cases it stands for as "narad 27" or "narad 27, 41" in the comment above it. Where
-- veena goes another way to the same end (a server is asked for its release when it is taken in, a refused placement is
-- planned anew), the test shows the end.

local CASES = {
	"an empty payload of each entry type is refused, consumed, and stops nothing",
	"an entry type that is not known stops the node before it, in memory and on disk",
	"the reason of the stop names index and type, and no snapshot is taken from then on",
	"a stopped node is not current, leads nobody and takes no writes",
	"bytes that are no entry are consumed",
	"a refused entry's index is recorded as well",
	"a commit that fails for a while is repeated, and applied once",
	"a commit that fails for good stops the node in front of the entry",
	"the reason of that stop holds the cause",
	"a disk without room fails the commit, and nothing before it",
	"index and transaction are recorded together, after success and refusal",
	"a restart behind a snapshot applies nothing again",
	"a refusal stays one when the log is replayed on a later state",
	"a state that says nothing of its index is set aside and made anew",
	"a write by somebody else ends the trust in the state",
	"data without a log is refused to who may begin a cluster, untouched",
	"data without a log is set aside for who joins",
	"a state of a newer release is not opened, untouched",
	"a snapshot of a newer release stops the node, its own state untouched",
	"a snapshot taken before the replay has caught up lacks nothing",
	"a snapshot carries remotes and keys byte for byte",
	"while one member is older nothing newer is proposed, and that is said once a minute",
	"once it is replaced the newer types are used, each said once",
	"what older entries cannot say is refused while it is held back",
	"a server that was never heard of holds types back until it is removed",
	"a user deleted meanwhile leaves its topics named, with a warning",
	"a name that differs in letter case alone is refused and named",
	"a create with schema and link is all or nothing",
	"a create clears what a former topic of the name left",
	"a leader that changes behind a create leaves a whole topic",
	"a child is never placed beside its parent in between",
	"an alter planned on fewer partitions keeps those there are",
	"an alter planned on a former topic keeps who the new one is",
	"what a former owner asked of a topic that is another's now is forbidden",
	"an update changes neither owner, creation, visibility nor id",
	"a delete meant for a former topic spares the new one",
	"a child's schemas are its parent's",
	"histories are equal by value for the newer attach, by bytes for the older",
	"schema budgets hold to the byte, copies included",
	"older types keep what they meant",
	"versions are counted as numbers",
	"a placement pass that is late replaces no owner",
	"a placement is refused for each reason, and leaves nothing",
	"orphans go once, partitions' rows never",
	"a dead mark loses to a newer heartbeat",
	"a heartbeat committed before the mark keeps the member alive",
	"a dead mark names the heartbeat it was judged by",
	"draining outlives a registration, a removed id cannot register",
	"all orphans go in one pass of a leader that is current",
	"the watch of members runs a pass only for arrivals, and waits for more",
	"a cluster that starts cold spreads what waits",
	"two members that arrive together share",
	"a server that has caught up is promoted",
	"each reason to wait with that is named",
	"adding who votes already changes nothing",
	"a server that never came stays as it is",
	"what failed once does not count for ever",
	"who may be forgotten, and by whom",
	"nobody with a record or a partition is forgotten",
	"nobody is taken out whom the majority needs",
	"a leader that took office a moment ago forgets no voter",
	"a deleted user's name leaves its topics alone",
	"deleting root or nobody changes nothing",
	"equal logs give equal bytes, through images too",
	"the salt of the first remote is the salt",
	"every seal counts, refused or not, if it was one",
	"64 remotes, and as many seals as a key is good for",
	"limits change alone, what a password is bound to does not",
	"a password lands on the very record it was sealed for",
	"sealing anew loses to a newer password and keeps who set it",
	"a remote in use stays unless forced, its salt always",
	"a stub holds what its proposer made, without pause or skip",
	"each way an attach to a remote is refused leaves nothing",
	"a parent with remote children keeps a day of records",
	"a stub goes with its link",
	"a stub is changed by no update",
	"a parent's schema passes its stubs by",
	"a stub's state changes under its present epoch, and only what is named",
	"attaching to a remote and deleting it shut each other out",
	"silent voters are dead only while a majority is left",
	"a new leader watches for the whole time before it calls anybody dead",
	"a move to who is gone is taken back, its place used at once",
	"a move to who is away for a moment is left alone",
	"a plan is the same for the same state, and empties who drains",
	"a voter that the minimum needs is not let go, the leader hands over first",
}

local root, list = arg[1], arg[2] == "--list"
if not root then
	io.stderr:write("usage: facts.lua ROOT [--list]\n")
	os.exit(2)
end

local tests = {} -- by case: the files that name it, in order
local pipe = assert(io.popen("cd '" .. root:gsub("'", "'\\''")
	.. "' && grep -rHoE --include='*.c' --include='*.lua' 'narad [0-9]+(, [0-9]+)*' tests/unit tests/cluster spec"
	.. " | LC_ALL=C sort -u"))
for line in pipe:lines() do
	local path, numbers = line:match("^(.-):narad (.*)$")
	for n in numbers:gmatch("%d+") do
		n = tonumber(n)
		if not CASES[n] then
			print(("%s names the case %d, which tests/lint/facts.lua does not know"):format(path, n))
			os.exit(1)
		end
		tests[n] = tests[n] or {}
		if tests[n][#tests[n]] ~= path then table.insert(tests[n], path) end
	end
end
pipe:close()

local covered = 0
for n, what in ipairs(CASES) do
	covered = covered + (tests[n] and 1 or 0)
	if list then print(("%2d %s: %s"):format(n, what, tests[n] and table.concat(tests[n], ", ") or "no test")) end
	if not list and not tests[n] then print(("no test names the edge case %d: %s"):format(n, what)) end
end
print(("# %d of %d edge cases of Narad's metadata plane have a test"):format(covered, #CASES))

local rows = {}
for _, name in ipairs { "topics", "users", "rights", "alone" } do
	local path = ("%s/tests/cluster/contracts/%s_rows.lua"):format(root, name)
	for _, row in ipairs(dofile(path)) do rows[#rows + 1] = row end
end
local played, known = 0, 0
dofile(root .. "/tests/lint/facts_api.lua")(rows, function(what, is_played)
	known = known + 1
	played = played + (is_played and 1 or 0)
	if list or not is_played then print((is_played and "played: " or "no request is played: ") .. what) end
end)
print(("# %d of %d paths, fields, bounds and status codes of Narad's topics and users are played, in %d requests")
	:format(played, known, #rows))
os.exit(covered == #CASES and played == known)
