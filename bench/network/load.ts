/**
 * Measures the connection between two network namespaces. iperf3 measures TCP throughput, and small
 * Python programs measure round trips and new connections. Python is used because its blocking
 * sockets add less latency than Node.js.
 */
import type { ChildProcess } from 'node:child_process'
import { firstLine, inNamespace } from '../../test/e2e/namespaces.ts'

export const THROUGHPUT_PORT = 5_201
export const ECHO_PORT = 5_202

/** A network path to measure, from the network namespace `from` to `address`. */
export type Path = { readonly name: string; readonly from: string; readonly address: string }

export type Sample = {
  readonly gigabits: number
  readonly p50Us: number
  readonly p99Us: number
  readonly connections: number
}

/** An echo server that handles one connection at a time. */
const ECHO = `
import socket
server = socket.create_server(('', ${ECHO_PORT}), backlog=128)
print('ready', flush=True)
while True:
    connection, _ = server.accept()
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    try:
        while data := connection.recv(64):
            connection.sendall(data)
    except ConnectionError:
        pass
    connection.close()
`

/**
 * A Python client that first measures the round-trip time on one connection. It then measures how
 * many new connections it can open per second. Each new connection makes one round trip and is
 * closed with a TCP reset, so that no ports remain in TIME_WAIT.
 */
const ASK = `
import socket, struct, sys, time
address, seconds = (sys.argv[1], ${ECHO_PORT}), float(sys.argv[2])
def ask(connection, size):
    connection.sendall(bytes(size))
    connection.recv(size)
times = []
with socket.create_connection(address) as kept:
    kept.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    end = time.perf_counter() + seconds
    while (start := time.perf_counter()) < end:
        ask(kept, 64)
        times.append(time.perf_counter() - start)
times.sort()
count, begin = 0, time.perf_counter()
while time.perf_counter() < begin + seconds:
    with socket.create_connection(address) as new:
        new.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack('ii', 1, 0))
        ask(new, 1)
    count += 1
rate = count / (time.perf_counter() - begin)
print(times[len(times) // 2] * 1e6, times[len(times) * 99 // 100] * 1e6, rate)
`

/** Starts the echo server and the iperf3 server in a namespace. The caller must kill them. */
export async function serveLoad(namespace: string): Promise<readonly ChildProcess[]> {
  const port = String(THROUGHPUT_PORT)
  const iperf = inNamespace(namespace, 'iperf3', '--server', '--forceflush', '--port', port)
  const echo = inNamespace(namespace, 'python3', '-c', ECHO)
  await Promise.all([firstLine(iperf), firstLine(echo)])
  return [iperf, echo]
}

export async function measurePath(path: Path, seconds: number): Promise<Sample> {
  const gigabits = await measureThroughput(path, seconds)
  const said = await output(
    inNamespace(path.from, 'python3', '-c', ASK, path.address, `${seconds}`),
  )
  const [p50Us = Number.NaN, p99Us = Number.NaN, connections = Number.NaN] = said
    .trim()
    .split(' ')
    .map(Number)
  return { gigabits, p50Us, p99Us, connections }
}

async function measureThroughput({ from, address }: Path, seconds: number): Promise<number> {
  const argv = ['--client', address, '--port', `${THROUGHPUT_PORT}`, '--time', `${seconds}`]
  const result: IperfResult = JSON.parse(
    await output(inNamespace(from, 'iperf3', '--json', ...argv)),
  )
  if (result.error !== undefined) throw new Error(`iperf3 to ${address}: ${result.error}`)
  return (result.end?.sum_received?.bits_per_second ?? Number.NaN) / 1e9
}

type IperfResult = {
  readonly error?: string
  readonly end?: { readonly sum_received?: { readonly bits_per_second?: number } }
}

function output(child: ChildProcess): Promise<string> {
  return new Promise((resolve, reject) => {
    let text = ''
    child.stdout?.on('data', (bytes: Buffer) => {
      text += bytes.toString()
    })
    child.on('error', reject)
    child.on('close', () => resolve(text))
  })
}
