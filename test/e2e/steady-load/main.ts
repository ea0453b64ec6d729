/**
 * Calls a web server at a steady rate until its input ends. It prints each failure, and at the end
 * the number of calls. It looks a name up for each call, and repeats nothing.
 *
 *     main.ts HOST PORT CALLS-PER-SECOND
 */
import { Resolver } from 'node:dns/promises'
import { isIP } from 'node:net'
import { RESOLVER_ADDRESS } from '../../../engine/network/resolver.ts'
import { findWebFailure } from '../web-load.ts'

const WAIT_MS = 20_000

const [host = '', port, rate] = process.argv.slice(2)
const sinceMs = performance.now()
let calls = 0

async function call(): Promise<string | undefined> {
  const resolver = new Resolver({ tries: 1, timeout: WAIT_MS })
  resolver.setServers([RESOLVER_ADDRESS])
  const [address = ''] = isIP(host) ? [host] : await resolver.resolve4(host)
  return findWebFailure(address, Number(port), WAIT_MS)
}

const timer = setInterval(() => {
  for (; calls < ((performance.now() - sinceMs) * Number(rate)) / 1_000; calls++)
    void call()
      .catch(String)
      .then((failure) => failure && console.log(`${new Date().toISOString()} ${host}: ${failure}`))
}, 500 / Number(rate))
process.stdin.resume().on('end', () => clearInterval(timer))
process.on('exit', () => console.log(`calls ${calls}`))
console.log('ready')
