-- Prints the strings in a Redis database in the format of `raftkv import`. It blocks Redis while it runs.
--
--   redis-cli --raw --eval examples/redis-export.lua > items.jsonl
--   redis-cli --raw --eval examples/redis-export.lua , 'session:*' > sessions.jsonl
--
-- Options follow the key pattern:
--   strings-only   leaves out hashes, lists and other types, instead of failing
--   one-shard      exports this node's part of a Redis Cluster, instead of failing

local ALPHABET = 'ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/'
local DAY_SECONDS = 86400
-- The end of the year 9999, which is the latest time that the format allows.
local EXPIRY_SECONDS_MAX = 253402300799
-- The well-formed multibyte sequences of RFC 3629.
local UTF8_SEQUENCES = {
  '[\194-\223][\128-\191]',
  '[\225-\236\238\239][\128-\191][\128-\191]',
  '\224[\160-\191][\128-\191]',
  '\237[\128-\159][\128-\191]',
  '\240[\144-\191][\128-\191][\128-\191]',
  '[\241-\243][\128-\191][\128-\191][\128-\191]',
  '\244[\128-\143][\128-\191][\128-\191]',
}
-- Lua patterns need %z for a zero byte.
local ASCII_PREFIX = '^[\1-\127%z]*'

local function isUtf8(bytes)
  local rest = bytes
  for _, sequence in ipairs(UTF8_SEQUENCES) do
    local _, asciiBytes = rest:find(ASCII_PREFIX)
    if asciiBytes == #rest then return true end
    -- Stop early for most binary data: no sequence starts with these bytes.
    if rest:find('^[\128-\193\245-\255]', asciiBytes + 1) or rest:find('^.[^\128-\191]', asciiBytes + 1) then return false end
    -- The space keeps the bytes around a sequence from forming a new one.
    rest = rest:sub(asciiBytes + 1):gsub(sequence, ' ')
  end
  return not rest:find('[\128-\255]')
end

-- Two base64 digits for each 12 bits.
local DIGITS = {}
for bits = 0, 4095 do
  DIGITS[bits] = string.char(ALPHABET:byte(math.floor(bits / 64) + 1), ALPHABET:byte(bits % 64 + 1))
end

local function base64(bytes)
  local padding = -#bytes % 3
  local padded, parts, count, byte = bytes .. ('\0'):rep(padding), {}, 0, string.byte
  for i = 1, #padded, 3 do
    local a, b, c = byte(padded, i, i + 2)
    local low = b % 16
    parts[count + 1], parts[count + 2] = DIGITS[a * 16 + (b - low) / 16], DIGITS[low * 256 + c]
    count = count + 2
  end
  return table.concat(parts):sub(1, count * 2 - padding) .. ('='):rep(padding)
end

-- Text is left to cjson, which is much faster than base64 in Lua.
local function field(name, bytes)
  if isUtf8(bytes) then return '"' .. name .. '":' .. cjson.encode(bytes) end
  return '"' .. name .. 'Base64":"' .. base64(bytes) .. '"'
end

local function daysInMonth(year, month)
  local isLeapYear = year % 4 == 0 and (year % 100 ~= 0 or year % 400 == 0)
  if month == 2 then return isLeapYear and 29 or 28 end
  return (month == 4 or month == 6 or month == 9 or month == 11) and 30 or 31
end

-- Redis scripts have no os.date.
local function isoDate(days)
  local year, month = 1970, 1
  while days >= daysInMonth(year, month) do
    days = days - daysInMonth(year, month)
    year, month = year + math.floor(month / 12), month % 12 + 1
  end
  return ('%d-%02d-%02d'):format(year, month, days + 1)
end

local dates = {}
local function isoTime(seconds)
  local days = math.floor(seconds / DAY_SECONDS)
  dates[days] = dates[days] or isoDate(days)
  local hour, minute = math.floor(seconds / 3600) % 24, math.floor(seconds / 60) % 60
  return ('%sT%02d:%02d:%02dZ'):format(dates[days], hour, minute, seconds % 60)
end

-- In a cluster, KEYS lists only this node's keys. An ACL may deny either command.
local function isSharded()
  local shards = tostring(redis.pcall('CLUSTER', 'INFO')):match('cluster_size:(%d+)')
  if shards then return tonumber(shards) > 1 end
  return tostring(redis.pcall('INFO', 'cluster')):find('cluster_enabled:1') ~= nil
end

local pattern, options = ARGV[1] or '*', { ['strings-only'] = false, ['one-shard'] = false }
if options[pattern] ~= nil then
  return redis.error_reply("ERR the key pattern must come first, as in: , '*' " .. pattern)
end
for i = 2, #ARGV do
  if options[ARGV[i]] == nil then
    return redis.error_reply('ERR unknown option ' .. cjson.encode(ARGV[i]) .. '; pass one key pattern, in quotes')
  end
  options[ARGV[i]] = true
end
if not options['one-shard'] and isSharded() then
  return redis.error_reply(
    "ERR this node has only part of a Redis Cluster's keys; export every primary, and append: , '*' one-shard")
end

local lines = {}
for _, key in ipairs(redis.call('KEYS', pattern)) do
  local kind = redis.call('TYPE', key).ok
  if kind == 'string' then
    local expiresAtMs, expiry = redis.call('PEXPIRETIME', key), ''
    if expiresAtMs >= 0 then
      expiry = ',"expiresAt":"' .. isoTime(math.min(math.ceil(expiresAtMs / 1000), EXPIRY_SECONDS_MAX)) .. '"'
    end
    lines[#lines + 1] = '{' .. field('key', key) .. ',' .. field('value', redis.call('GET', key)) .. expiry .. '}'
  elseif not options['strings-only'] then
    return redis.error_reply('ERR not a string: ' .. cjson.encode(key) .. ' is a ' .. kind ..
      "; pass a key pattern, or leave out other types by appending: , '*' strings-only")
  end
end
return lines
