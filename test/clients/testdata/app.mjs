// The limiters for Node. ../doc.go describes the requests. Arguments: the own address, then those of the nodes.
import fastifyRateLimit from '@fastify/rate-limit'
import express from 'express'
import { rateLimit } from 'express-rate-limit'
import Fastify from 'fastify'
import { Redis } from 'ioredis'
import { RedisStore } from 'rate-limit-redis'
import { RateLimiterRedis } from 'rate-limiter-flexible'
import { createClient } from 'redis'

const [own, ...nodes] = process.argv.slice(2)
const app = express()
const user = (request) => request.headers['x-user']
const logErrors = (client) => client.on('error', (error) => console.error(error.message))

function route(path, take, forget) {
  app.get(path, take, (request, response) => response.end())
  app.delete(path, async (request, response) => {
    await forget(user(request))
    response.end()
  })
}

function addExpress(path, seconds, sendCommand) {
  const store = new RedisStore({ sendCommand })
  const limiter = rateLimit({ limit: 2, windowMs: 1000 * seconds, keyGenerator: user, store })
  route(path, limiter, limiter.resetKey)
}

function addFlexible(path, seconds, options) {
  const limiter = new RateLimiterRedis({ points: 2, duration: seconds, ...options })
  const take = async (request, response, next) => {
    try {
      const result = await limiter.consume(user(request))
      response.set('X-RateLimit-Remaining', result.remainingPoints)
    } catch (refusal) {
      if (refusal instanceof Error) throw refusal
      const stored = await limiter.get(user(request)) // sends MULTI and EXEC
      response.status(429).set('X-RateLimit-Remaining', stored?.remainingPoints)
      response.set('Retry-After', Math.ceil(refusal.msBeforeNext / 1000))
    }
    next()
  }
  route(path, take, (key) => limiter.delete(key))
}

async function addFastify(path, seconds, redis) {
  const fastify = Fastify()
  await fastify.register(fastifyRateLimit, { max: 2, timeWindow: 1000 * seconds, keyGenerator: user, redis })
  await fastify.get(path, async () => '').ready()
  app.get(path, (request, response) => fastify.routing(request, response))
}

for (const [node, address] of nodes.entries()) {
  const url = `redis://${address}`
  const ioredis = logErrors(new Redis(url))
  const nodeRedis = await logErrors(createClient({ url })).connect()
  for (const seconds of [1, 3600]) {
    const path = (library) => `/${library}/${node}/${seconds}`
    addExpress(path('express-ioredis'), seconds, (...args) => ioredis.call(...args))
    addExpress(path('express-node-redis'), seconds, (...args) => nodeRedis.sendCommand(args))
    addFlexible(path('flexible-ioredis'), seconds, { storeClient: ioredis })
    addFlexible(path('flexible-node-redis'), seconds, { storeClient: nodeRedis, useRedisPackage: true })
    await addFastify(path('fastify'), seconds, ioredis)
  }
}

app.use((error, request, response, next) => response.status(500).end(error.message))
const [host, port] = own.split(':')
app.listen(port, host)
