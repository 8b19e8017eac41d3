-- Prints the strings in a Redis database in the format of `raftkv import`. It blocks Redis while it runs.
--
--   redis-cli --raw --eval examples/redis-export.lua > items.jsonl
--   redis-cli --raw --eval examples/redis-export.lua , 'session:*' > sessions.jsonl

local ALPHABET = 'ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/'
local DAY_SECONDS = 86400
-- The end of the year 9999, which is the latest time that the format allows.
local EXPIRY_SECONDS_MAX = 253402300799

local function base64(bytes)
  return (bytes:gsub('..?.?', function(group)
    local a, b, c = group:byte(1, 3)
    local bits, text = a * 65536 + (b or 0) * 256 + (c or 0), ''
    for i = 0, #group do
      local digit = math.floor(bits / 64 ^ (3 - i)) % 64 + 1
      text = text .. ALPHABET:sub(digit, digit)
    end
    return text .. ('='):rep(3 - #group)
  end))
end

local function daysInMonth(year, month)
  local isLeapYear = year % 4 == 0 and (year % 100 ~= 0 or year % 400 == 0)
  if month == 2 then return isLeapYear and 29 or 28 end
  return (month == 4 or month == 6 or month == 9 or month == 11) and 30 or 31
end

-- Redis scripts have no os.date.
local function isoTime(seconds)
  local year, month, days = 1970, 1, math.floor(seconds / DAY_SECONDS)
  while days >= daysInMonth(year, month) do
    days = days - daysInMonth(year, month)
    year, month = year + math.floor(month / 12), month % 12 + 1
  end
  local hour, minute = math.floor(seconds / 3600) % 24, math.floor(seconds / 60) % 60
  return ('%d-%02d-%02dT%02d:%02d:%02dZ'):format(year, month, days + 1, hour, minute, seconds % 60)
end

local lines = {}
for _, key in ipairs(redis.call('KEYS', ARGV[1] or '*')) do
  local kind = redis.call('TYPE', key).ok
  if kind ~= 'string' then
    return redis.error_reply('ERR not a string: ' .. cjson.encode(key) .. ' is a ' .. kind .. '; pass a key pattern')
  end
  local item = { keyBase64 = base64(key), valueBase64 = base64(redis.call('GET', key)) }
  local expiresAtMs = redis.call('PEXPIRETIME', key)
  if expiresAtMs >= 0 then item.expiresAt = isoTime(math.min(math.ceil(expiresAtMs / 1000), EXPIRY_SECONDS_MAX)) end
  lines[#lines + 1] = cjson.encode(item)
end
return lines
