# The limiter for Ruby. ../doc.go describes the requests. Arguments: the own address, then those of the nodes.
require 'rack'
require 'redis'
require 'rack/attack'
require 'webrick'

own, *nodes = ARGV
STORES = nodes.map { |node| Redis.new(url: "redis://#{node}") }
# The windows of rack-attack count from 1970. The long one ends an hour from now, so never during the test.
PERIODS = { '1' => 1, '3600' => Time.now.to_i + 3600 }.freeze

Rack::Attack.throttled_response_retry_after_header = true
Rack::Attack.throttle('api', limit: 2, period: ->(request) { request.env['period'] }) { |request| request.env['user'] }
APP = Rack::Attack.new(->(_env) { [200, {}, []] })

# The store of rack-attack is global. The test sends one request at a time.
class Servlet < WEBrick::HTTPServlet::AbstractServlet
  def service(request, response)
    node, seconds = request.path.split('/').last(2)
    user = request['X-User']
    Rack::Attack.cache.store = STORES[node.to_i]
    return Rack::Attack.cache.reset_count("api:#{user}", PERIODS[seconds]) if request.request_method == 'DELETE'

    env = Rack::MockRequest.env_for('/', 'user' => user, 'period' => PERIODS[seconds])
    response.status, headers = APP.call(env)
    headers.each { |name, value| response[name] = value }
    response['X-RateLimit-Remaining'] = [2 - env['rack.attack.throttle_data']['api'][:count], 0].max
  end
end

host, port = own.split(':')
server = WEBrick::HTTPServer.new(BindAddress: host, Port: port, AccessLog: [])
server.mount('/', Servlet)
server.start
