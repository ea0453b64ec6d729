/**
 * Runs processes in network namespaces, for tests of real networks. Each test server replies with
 * the source address that it sees, and the client functions return that reply. The file can also
 * start a keeper (the daemon's helper process) in a namespace.
 */
import { type ChildProcess, execFileSync, spawn } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { readVirtualIps } from '../../engine/network/diagnosis/comparison.ts'
import { silentLog } from '../../lib/log.ts'
import { KeeperClient } from '../../node/keeper/client/keeper-client.ts'
import type { HostPaths } from '../../node/keeper/host-paths.ts'

const LAUNCH = fileURLToPath(new URL('../../node/keeper/launch.ts', import.meta.url))
/**
 * How long to wait for a server's reply. The timeout is long because the test machine may be busy.
 */
const ANSWER_MS = 20_000
/** How long `callBlocked` waits before it considers a server unreachable. */
const SILENCE_MS = 1_500
/** The retry interval for datagrams, which can be lost. */
const RESEND_MS = 1_000
const servers: ChildProcess[] = []

export function ip(...args: readonly string[]): string {
  return execFileSync('ip', args, { encoding: 'utf8' })
}

export function inNamespace(name: string, ...argv: readonly string[]): ChildProcess {
  return spawn('nsenter', [`--net=/run/netns/${name}`, '--', ...argv], {
    stdio: ['pipe', 'pipe', 'inherit'],
  })
}

export function outputIn(name: string, ...argv: readonly string[]): string {
  return execFileSync('nsenter', [`--net=/run/netns/${name}`, '--', ...argv], { encoding: 'utf8' })
}

/** Returns the addresses to which the virtual IPs of a network's namespace lead. */
export function listBackends(segment: string): readonly string[] {
  return [...readVirtualIps(outputIn(segment, 'nft', 'list', 'ruleset')).values()].flat()
}

/**
 * Returns a client for a keeper (the daemon's helper process). The client starts the keeper in the
 * given network namespace.
 */
export function dialKeeper(namespace: string, paths: HostPaths): KeeperClient {
  const script = `import(${JSON.stringify(LAUNCH)}).then((m) => m.launchKeeper(JSON.parse(process.argv[1])))`
  const launch = (): void =>
    void inNamespace(namespace, process.execPath, '-e', script, JSON.stringify(paths)).unref()
  return new KeeperClient({ paths, log: silentLog, launch })
}

export function firstLine(child: ChildProcess): Promise<string> {
  return new Promise((resolve) => {
    let text = ''
    child.stdout?.on('data', (bytes: Buffer) => {
      text += bytes.toString()
      if (text.includes('\n')) resolve(text.split('\n')[0] ?? '')
    })
    child.on('close', () => resolve(text.trim()))
  })
}

/**
 * Starts a TCP server that replies with the client's source address, on connect and after each
 * message. The server runs until `endServers` is called.
 */
export async function serve(namespace: string, port: number, name = ''): Promise<void> {
  const script = `require('net').createServer((s) => {
    const answer = '${name}' + s.remoteAddress.replace('::ffff:', '') + '\\n'
    s.on('error', () => {}).write(answer)
    s.on('data', () => s.write(answer)).on('end', () => s.end())
  }).listen(${port}, '::', () => console.log('ready'))`
  await start(namespace, script)
}

/**
 * Starts a UDP server in the given network namespace. Each reply contains the client's address as
 * the server saw it. The server listens on all addresses, so the routing table decides which
 * address the reply comes from.
 */
export async function serveUdp(namespace: string, port: number): Promise<void> {
  const script = `const s = require('dgram').createSocket('udp4')
    s.on('message', (_, from) => s.send(from.address, from.port, from.address))
      .bind(${port}, () => console.log('ready'))`
  await start(namespace, script)
}

/**
 * Sends a datagram to a server and returns the reply. Replies from any other address are ignored.
 */
export function callUdp(namespace: string, host: string, port: number): Promise<string> {
  const type = host.includes(':') ? 'udp6' : 'udp4'
  const script = `const s = require('dgram').createSocket('${type}')
    s.on('message', (answer) => { console.log(String(answer)); process.exit() })
    const ask = () => s.send('who am I?')
    s.connect(${port}, '${host}', () => { ask(); setInterval(ask, ${RESEND_MS}) })
    setTimeout(() => { console.log('no answer'); process.exit() }, ${ANSWER_MS})`
  return firstLine(inNamespace(namespace, process.execPath, '-e', script))
}

/** Listens on a UDP port. Returns a list that grows as datagrams arrive. */
export async function listen(namespace: string, port: number): Promise<readonly string[]> {
  const script = `require('dgram').createSocket('udp4').on('message', (m) => console.log(String(m)))
    .bind(${port}, () => console.log('ready'))`
  const received: string[] = []
  const child = await start(namespace, script)
  child.stdout?.on('data', (bytes: Buffer) => received.push(...bytes.toString().trim().split('\n')))
  return received
}

/**
 * Opens a persistent connection. Returns a function that sends a message over it and returns the
 * reply or the connection error.
 */
export async function hold(
  namespace: string,
  host: string,
  port: number,
): Promise<() => Promise<string>> {
  const script = `const s = require('net').connect({ host: '${host}', port: ${port} })
    s.on('error', (e) => console.log(e.code))
    s.once('data', () => { console.log('ready'); s.pipe(process.stdout); process.stdin.pipe(s) })`
  const child = await start(namespace, script)
  return () => {
    const line = firstLine(child)
    child.stdin?.write('and now?')
    return line
  }
}

/** Opens a long-lived UDP socket. Returns a function that sends a message from it. */
export async function openUdp(
  namespace: string,
  host: string,
  port: number,
): Promise<(text: string) => void> {
  const script = `const s = require('dgram').createSocket('udp4')
    s.on('error', () => {}).connect(${port}, '${host}', () => console.log('ready'))
    process.stdin.on('data', (text) => s.send(text))`
  const child = await start(namespace, script)
  return (text) => void child.stdin?.write(text)
}

/**
 * Starts a DNS server that resolves every name to 192.0.2.7. It runs until `endServers` is called.
 */
export async function serveNames(namespace: string): Promise<void> {
  const script = `const s = require('dgram').createSocket('udp4')
    s.on('message', (query, from) => {
      const end = query.indexOf(0, 12) + 5
      const isIpv4 = query[end - 3] === 1
      const head = Buffer.from('818000010001' + '00000000', 'hex')
      if (!isIpv4) head[5] = 0
      const answer = Buffer.from(isIpv4 ? 'c00c000100010000003c0004c0000207' : '', 'hex')
      s.send(Buffer.concat([query.subarray(0, 2), head, query.subarray(12, end), answer]), from.port, from.address)
    }).bind(53, () => console.log('ready'))`
  await start(namespace, script)
}

function start(namespace: string, script: string): Promise<ChildProcess> {
  return startIn(namespace, process.execPath, '-e', script)
}

/**
 * Starts a program and waits until the program prints `ready`. The program runs until `endServers`
 * is called.
 */
export async function startIn(
  namespace: string,
  ...argv: readonly string[]
): Promise<ChildProcess> {
  const child = inNamespace(namespace, ...argv)
  servers.push(child)
  await mustSay(child, 'ready')
  return child
}

async function mustSay(child: ChildProcess, wanted: string): Promise<void> {
  const said = await firstLine(child)
  if (said !== wanted) throw new Error(`a process said "${said}" in place of "${wanted}"`)
}

export function endServers(): void {
  for (const server of servers.splice(0)) server.kill('SIGKILL')
}

/** Connects to a TCP server and returns its reply or the connection error. */
export function call(
  namespace: string,
  host: string,
  port: number,
  localAddress?: string,
): Promise<string> {
  return callWithin(namespace, { host, port, localAddress }, ANSWER_MS)
}

/**
 * Calls a server that should be unreachable. Returns `no answer` if it has not answered within 1.5
 * seconds.
 */
export function callBlocked(namespace: string, host: string, port: number): Promise<string> {
  return callWithin(namespace, { host, port }, SILENCE_MS)
}

function callWithin(
  namespace: string,
  place: {
    readonly host: string
    readonly port: number
    readonly localAddress?: string | undefined
  },
  ms: number,
): Promise<string> {
  const script = `const s = require('net').connect(${JSON.stringify(place)})
    s.setTimeout(${ms}, () => { console.log('no answer'); process.exit() })
    s.on('error', (e) => { console.log(e.code); process.exit() })
    s.on('data', (answer) => { process.stdout.write(answer); process.exit() })`
  return firstLine(inNamespace(namespace, process.execPath, '-e', script))
}

/**
 * Sends `node` a forged VXLAN packet (VNI 1048600) that looks like overlay traffic from another
 * node. The packet carries `text` in a UDP datagram from 10.9.0.2 to 10.9.0.3, port 9.
 */
export async function sendForged(namespace: string, node: string, text: string): Promise<void> {
  const payload = Buffer.from(text)
  const udp = Buffer.from('0009000900000000', 'hex')
  udp.writeUInt16BE(udp.length + payload.length, 4)
  const header = Buffer.from('45000000000040004011' + '0000' + '0a090002' + '0a090003', 'hex')
  header.writeUInt16BE(header.length + udp.length + payload.length, 2)
  header.writeUInt16BE(checksum(header), 10)
  const vxlan = '0800000010001800'
  const ethernet = '02420a09000302420a0900020800'
  const packet = Buffer.concat([Buffer.from(vxlan + ethernet, 'hex'), header, udp, payload])
  const script = `require('dgram').createSocket('udp4')
    .send(Buffer.from('${packet.toString('hex')}', 'hex'), 4789, '${node}', (e) => {
      console.log(e ? e.code : 'sent')
      process.exit()
    })`
  await mustSay(inNamespace(namespace, process.execPath, '-e', script), 'sent')
}

/** Returns the checksum of an IPv4 header. The header's checksum field must be zero. */
function checksum(header: Buffer): number {
  let sum = 0
  for (let at = 0; at < header.length; at += 2) sum += header.readUInt16BE(at)
  while (sum > 0xffff) sum = (sum & 0xffff) + (sum >>> 16)
  return ~sum & 0xffff
}
