-- The exit codes of the `veena` command.

---@enum veena.ExitCode
return {
  FAILED = 1, -- the request was refused or failed
  USAGE = 2, -- the command line is invalid
  UNREACHABLE = 3, -- no server responded, and nothing changed
  UNKNOWN = 4, -- a write was sent, and its outcome is unknown
  DRIFT = 5, -- `load` or `policy diff` with --exit-code found a difference
}
