-- Sends one request again and again, and checks each response. wrk.py passes the arguments.
local expected, occurrences, responses_max

function init(arguments)
   wrk.method = "POST"
   wrk.body = io.open(arguments[1]):read("*a")
   expected = arguments[2]
   occurrences = tonumber(arguments[3])
   responses_max = tonumber(arguments[4])
   responses = 0
end

local function count(body)
   local found, _, last = 0, body:find(expected, 1, true)
   while last do
      found = found + 1
      _, last = body:find(expected, last + 1, true)
   end
   return found
end

function response(status, headers, body)
   if status ~= 200 or count(body) < occurrences then
      io.stderr:write("wrong response: ", status, " ", body:sub(1, 2000), "\n")
      os.exit(1)
   end
   responses = responses + 1
   if responses == responses_max then
      os.exit(0)
   end
end

function done(summary)
   local errors = summary.errors
   local failures = errors.connect + errors.read + errors.write
   print(string.format("%d %d %d", summary.requests, summary.duration, failures))
end
