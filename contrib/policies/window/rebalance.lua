--!veena 2
-- Maintenance window: copy data for balance and for the layout's goals only at certain local times. Repairs, drains,
-- the relief of full disks and leadership transfers run at any time.

---@param params table
---@return boolean valid, string reason
local function check_params(params)
  for day in params.days:gmatch("%w+") do
    if not (" Mon Tue Wed Thu Fri Sat Sun "):find(" " .. day .. " ") then
      return false, "days must be names such as Mon or Sat"
    end
  end
  return params.hours > 0 and params.hours <= 24, "hours must be above 0 and at most 24"
end

---@param plan table
---@return boolean is_open, string reason
local function may_start(plan)
  local params = plan.params
  -- Shift the clock so that the window opens at midnight; then it lies within one day.
  local shifted = math.floor(plan.now + (params.utc_offset_h - params.start_hour) * 3600)
  local is_its_day = params.days:find(tostring(os.date("!%a", shifted))) ~= nil
  local is_open = is_its_day and shifted % 86400 < params.hours * 3600
  return is_open or params.open, "it is outside the maintenance window"
end

return require("shipped.rebalance").with{
  name = "window",
  params = {
    days = "Sat Sun",   -- on which the window opens
    start_hour = 22.0,
    hours = 6.0,
    utc_offset_h = 0.0, -- policies have no time zone database, so change this for daylight saving time
    open = false,       -- `veena policy set rebalance open=true` opens the window until you set this back
  },
  check_params = check_params,
  may_start = may_start,
}
