-- A token bucket (GCRA). The arguments are the milliseconds per token, and the burst.
-- It returns what a take does: allowed, remaining, and the milliseconds until a retry and until the bucket is full.
local time = redis.call('TIME')
local now, interval, burst = time[1] * 1000 + time[2] / 1000, tonumber(ARGV[1]), tonumber(ARGV[2])
local full = math.max(tonumber(redis.call('GET', KEYS[1])) or 0, now) + interval
if full - now > interval * burst then
  return {0, 0, math.ceil(full - now - interval * burst), math.ceil(full - now - interval)}
end
redis.call('SET', KEYS[1], string.format('%.3f', full), 'PX', math.ceil(full - now))
return {1, math.floor(burst - (full - now) / interval), 0, math.ceil(full - now)}
