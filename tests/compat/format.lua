-- A busted helper for the last release's cluster specs. Their harness waits until the daemon has migrated to that
-- release's data format, and today's daemon goes on to a newer one.

local harness = require "cluster.harness"

harness.FORMAT = tonumber(os.getenv("TEST_FORMAT"))
