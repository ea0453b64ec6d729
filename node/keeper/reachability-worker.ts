/**
 * Measures reachability and path MTU to other nodes for `tsswarm doctor` (docs/doctor.md). It runs
 * in the test network's namespace and sends UDP datagrams to a closed port on each node. The remote
 * kernel responds with ICMP "port unreachable", so no program has to listen there.
 *
 * Usage: `node reachability-worker.ts MTU ADDRESS…`. For each address, it prints the size of the
 * largest packet that got a response.
 */
import { createSocket } from 'node:dgram'
import { systemCodeOf } from '../../lib/system-error.ts'

/**
 * The destination UDP port for test packets. The packets go to an empty network namespace on each
 * node, where nothing listens on this port. The remote kernel therefore answers with ICMP "port
 * unreachable".
 */
const PORT = 9
const HEADERS_BYTES = 28
const SHORT_BYTES = 64
const ANSWER_MS = 400
/**
 * How many times a test packet is sent before it counts as unanswered. Even a working path loses
 * some packets.
 */
const ATTEMPTS = 3
/**
 * How many packet sizes are tried in parallel to find the path MTU when full-size packets get no
 * response.
 */
const STEPS = 16

const [mtu = '', ...addresses] = process.argv.slice(2)
const found = await Promise.all(addresses.map((address) => findLongest(address, Number(mtu))))
process.stdout.write(found.map((length) => `${length}\n`).join(''))

/**
 * Returns the size of the largest packet that got a response, in bytes including all headers, or 0
 * if none did.
 */
async function findLongest(address: string, longest: number): Promise<number> {
  if (await isAnswered(address, longest)) return longest
  if (!(await isAnswered(address, SHORT_BYTES))) return 0
  let [passing, failing] = [SHORT_BYTES, longest]
  while (failing - passing > 1) {
    const step = Math.ceil((failing - passing) / STEPS)
    const lengths: number[] = []
    for (let length = passing + step; length < failing; length += step) lengths.push(length)
    const answered = await Promise.all(lengths.map((length) => isAnswered(address, length)))
    const last = answered.lastIndexOf(true)
    failing = lengths[last + 1] ?? failing
    passing = lengths[last] ?? passing
  }
  return passing
}

async function isAnswered(address: string, length: number): Promise<boolean> {
  for (let attempt = 0; attempt < ATTEMPTS; attempt++)
    if (await askOnce(address, length)) return true
  return false
}

function askOnce(address: string, length: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = createSocket('udp4')
    let isOver = false
    const end = (isRefused: boolean): void => {
      isOver = true
      clearTimeout(timer)
      socket.close()
      resolve(isRefused)
    }
    // On a busy host, the reply to the probe packet may still be unread at the timeout.
    // `setImmediate` lets Node.js read the reply first.
    const timer = setTimeout(() => setImmediate(() => !isOver && end(false)), ANSWER_MS)
    socket.on('error', (error) => {
      if (systemCodeOf(error) === 'ECONNREFUSED') end(true)
    })
    socket.on('connect', () => socket.send(Buffer.alloc(length - HEADERS_BYTES)))
    socket.connect(PORT, address)
  })
}
