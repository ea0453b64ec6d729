/**
 * A minimal SCTP implementation for kernels without SCTP sockets. A client sends the first message
 * of an SCTP connection, and a server answers it. Both write raw packets with python3, because
 * Node.js has no raw sockets. The checksums must be valid, or kernels would not forward the
 * packets.
 */
import { expect } from 'vitest'
import { firstLine, inNamespace, startIn } from './namespaces.ts'

const COMMON = `
import socket, struct, sys, time
def crc(data):
    value = 0xffffffff
    for byte in data:
        value ^= byte
        for _ in range(8): value = value >> 1 ^ (0x82f63b78 if value & 1 else 0)
    return struct.pack('<I', value ^ 0xffffffff)
def packet(source, target, tag, chunk):
    head = struct.pack('!HHI', source, target, tag)
    return head + crc(head + bytes(4) + chunk) + chunk
def receive(kind):
    while True:
        data, (host, _) = raw.recvfrom(2048)
        data = data[(data[0] & 15) * 4:]
        if data[12] != kind: continue
        is_whole = crc(data[:8] + bytes(4) + data[12:]) == data[8:12]
        source, target = struct.unpack('!HH', data[:4])
        return host, source, target, struct.unpack('!I', data[16:20])[0], is_whole
raw = socket.socket(socket.AF_INET, socket.SOCK_RAW, 132)
INIT, INIT_ACK = 1, 2
`

/** Starts an SCTP server that replies to each client with the source address it sees. */
export async function serveSctp(namespace: string, port: number): Promise<void> {
  const script = `${COMMON}
print('ready', flush=True)
while True:
    host, source, target, tag, is_whole = receive(INIT)
    if target != ${port} or not is_whole: continue
    # The tag of its own says who called: there is no other field that the caller gets to see.
    seen = struct.unpack('!I', socket.inet_aton(host))[0]
    chunk = struct.pack('!BBHIIHHI', INIT_ACK, 0, 28, seen, 65535, 1, 1, 1) + struct.pack('!HHI', 7, 8, 1)
    raw.sendto(packet(target, source, tag, chunk), (host, 0))
`
  await startIn(namespace, 'python3', '-c', script)
}

/**
 * Connects to an SCTP server and returns the source address that the server saw. The client retries
 * if a packet is lost. Returns `no answer` if no reply comes from `host` in time.
 */
export async function callSctp(
  namespace: string,
  host: string,
  port: number,
  limitS: number = 20,
): Promise<string> {
  const script = `${COMMON}
raw.settimeout(1.5)
chunk = struct.pack('!BBHIIHHI', INIT, 0, 20, 7, 65535, 1, 1, 1)
end = time.monotonic() + ${limitS}
said = 'no answer'
while said == 'no answer' and time.monotonic() < end:
    raw.sendto(packet(40000, ${port}, 0, chunk), ('${host}', 0))
    try:
        host, source, target, tag, is_whole = receive(INIT_ACK)
        is_right = (host, source, target, is_whole) == ('${host}', ${port}, 40000, True)
        said = socket.inet_ntoa(struct.pack('!I', tag)) if is_right else 'a wrong answer'
    except TimeoutError:
        pass
print(said)
`
  const line = await firstLine(inNamespace(namespace, 'python3', '-c', script))
  expect(line).not.toBe('')
  return line
}
