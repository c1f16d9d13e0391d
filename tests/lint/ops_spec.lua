-- An incomplete row of the operation table must not compile.
local ROW = 'WRITE(PROBE, POST, "/probe", ADMIN, probe_kind, PARAMS(&dry_run), 0, "204", "Probe", NO_BODY, '
	.. 'AUDIT("probe"), ADMIT("probe"))'

local function compiles(row)
	return os.execute(([[dir=$(mktemp -d); trap "rm -r $dir" EXIT; mkdir $dir/service
		echo '%s' | cat - src/service/ops.def >$dir/service/ops.def
		cc -fsyntax-only -D_GNU_SOURCE -I$dir -Isrc src/service/ops.c 2>/dev/null]]):format(row)) == true
end

describe("the operation table", function()
	it("compiles only complete rows", function()
		assert.is_true(compiles(ROW))
		for part, wrong in pairs { [", ADMIT%b()"] = "", ["ADMIT%b()"] = "NULL", ["AUDIT%b()"] = "", probe_kind = "NULL",
			ADMIN = "", dry_run = "dryrun", WRITE = "TASK" } do
			assert.is_false(compiles((ROW:gsub(part, wrong))), part)
		end
	end)
end)
