-- Random numbers that a seed decides, whatever else in the program rolls: splitmix64.

local dice = {}
dice.__index = dice

function dice.new(seed)
  return setmetatable({ state = seed * 0x9E3779B97F4A7C15 }, dice)
end

-- 1..n
function dice:roll(n)
  self.state = self.state + 0x9E3779B97F4A7C15
  local z = self.state
  z = (z ~ (z >> 30)) * 0xBF58476D1CE4E5B9
  z = (z ~ (z >> 27)) * 0x94D049BB133111EB
  return ((z ~ (z >> 31)) >> 1) % n + 1
end

---Returns a number from 0 to below 1.
---@return number
function dice:fraction()
  return (self:roll(1 << 53) - 1) / (1 << 53)
end

---Returns a normally distributed number with mean 0 and standard deviation 1.
---@return number
function dice:normal()
  return math.sqrt(-2 * math.log(1 - self:fraction())) * math.cos(2 * math.pi * self:fraction())
end

function dice:chance(percent)
  return self:roll(100) <= percent
end

function dice:pick(list)
  return list[self:roll(#list)]
end

---Picks a value for each name, in the order of the names.
---@param samples table<string, any[]>
---@param percent? integer the chance that a name gets a value; by default all do
---@return table<string, any>
function dice:pick_each(samples, percent)
  local names, picked = {}, {}
  for name in pairs(samples) do
    names[#names + 1] = name
  end
  table.sort(names)
  for _, name in ipairs(names) do
    if not percent or self:chance(percent) then
      picked[name] = self:pick(samples[name])
    end
  end
  return picked
end

return dice
