-- For haproxy.cfg beside this file: asks a node of Jatah whether a request may pass.

-- Where haproxy.cfg has its frontend for questions. With deny_status, a rule that denies with 503 does not look like a
-- node that fails. The client gets the rule's status from the header Jatah-Status.
local url = "http://127.0.0.1:8079/v1/forward-auth?deny_status=400"

-- A request with more header fields gets 431. HAProxy 2.6 crashes if a question has about tune.http.maxhdr (101).
local max_fields = 90

-- true: requests pass while no node can decide, also under fallback wait or deny; false: they are denied with 503.
-- With true, part of a flood that overloads the nodes passes too.
local open = false

-- true: keep the X-Forwarded-For of a load balancer in front. Add that balancer to trusted_proxies on the nodes.
local behind_balancer = false

-- The response headers that are passed on to the client.
local passed_on = {
	"content-type", "cache-control", "retry-after", "ratelimit", "ratelimit-policy",
	"x-ratelimit-limit", "x-ratelimit-remaining", "x-ratelimit-reset",
	"ratelimit-limit", "ratelimit-remaining", "ratelimit-reset",
	"access-control-allow-origin", "access-control-allow-credentials", "access-control-expose-headers",
}

-- What the client sends and is not passed on: what we say ourselves, and what is about the connection or the body.
local ours = {
	["x-forwarded-method"] = true, ["x-forwarded-uri"] = true, ["x-forwarded-host"] = true, ["x-forwarded-for"] = true,
	["x-original-method"] = true, ["x-original-uri"] = true, ["x-original-url"] = true,
	-- Who is logged in: account_header on the nodes. If HAProxy has checked it, set it below.
	["x-user"] = true,
	["host"] = true, ["connection"] = true, ["keep-alive"] = true, ["upgrade"] = true, ["te"] = true, ["trailer"] = true,
	["transfer-encoding"] = true, ["content-length"] = true, ["expect"] = true,
}

core.register_action("jatah", { "http-req" }, function(txn)
	local check_headers, fields = {}, 0
	for name, values in pairs(txn.http:req_get_headers()) do
		if not ours[name] then
			check_headers[name] = {}
			for i = 0, #values do -- HAProxy counts from 0, so pairs would put the first value last
				table.insert(check_headers[name], values[i])
				fields = fields + 1
			end
		end
	end
	if fields > max_fields then
		txn:done(txn:reply({ status = 431 }))
		return
	end
	check_headers["x-forwarded-method"] = { txn.f:method() }
	check_headers["x-forwarded-uri"] = { txn.f:pathq() }
	check_headers["x-forwarded-host"] = { txn.f:req_fhdr("host") or "" } -- req_hdr would split at commas
	check_headers["x-forwarded-for"] = { txn.f:src() }
	if behind_balancer then
		check_headers["x-forwarded-for"] = { (txn.f:req_fhdr("x-forwarded-for", -1) or "") .. ", " .. txn.f:src() }
	end
	-- Nodes beyond loopback need an access token with the role take:
	-- check_headers["jatah-token"] = { "YOUR_TOKEN" }

	local answer = core.httpclient():get({ url = url, headers = check_headers, timeout = 2000 })
	local headers = answer.headers or {}
	if answer.status == 200 then
		for _, name in ipairs({ "ratelimit", "ratelimit-policy" }) do
			for _, value in pairs(headers[name] or {}) do
				txn:set_var("txn.jatah_" .. name:gsub("-", "_"), value) -- haproxy.cfg adds them to the response
			end
		end
		-- For the application: that a limit is nearly used up (soft_limit in the rules).
		for _, value in pairs(headers["jatah-soft"] or {}) do
			txn.http:req_set_header("jatah-soft", value)
		end
		txn:set_var("txn.jatah_passed", true)
		return
	end
	local status = answer.status or 0
	if status < 400 or status >= 500 then
		if open then
			txn:set_var("txn.jatah_passed", true)
			return
		end
		status = 503
	end
	for _, value in pairs(headers["jatah-status"] or {}) do
		status = tonumber(value)
	end
	local reply = txn:reply({ status = status, body = answer.body or "" })
	for _, name in ipairs(passed_on) do
		for _, value in pairs(headers[name] or {}) do
			reply:add_header(name, value)
		end
	end
	txn:done(reply)
end, 0)
