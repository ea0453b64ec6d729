/** Tests the encoding of requests, replies and errors between the daemon and the keeper. */
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { SwarmError } from '../../lib/errors.ts'
import { Fields } from '../../lib/json/json-fields.ts'
import {
  decodeError,
  decodeRequest,
  encodeError,
  encodeFrame,
  FRAME_BYTES_MAX,
  FrameReader,
  type KeeperRequest,
} from './protocol.ts'

test('frames are read complete and in order, however the bytes are split', async () => {
  await fc.assert(
    fc.property(
      fc.array(fc.string({ maxLength: 40 }), { maxLength: 8 }),
      fc.integer({ min: 1, max: 30 }),
      (texts, step) => {
        const bytes = Buffer.concat(texts.map((text) => encodeFrame({ text })))
        const reader = new FrameReader()

        const read: string[] = []
        for (let at = 0; at < bytes.length; at += step)
          for (const fields of reader.push(bytes.subarray(at, at + step)))
            read.push(fields.text('text'))

        expect(read).toEqual(texts)
      },
    ),
  )
})

test('a frame that is too long or not a JSON object is refused', () => {
  const long = Buffer.alloc(4)
  long.writeUInt32BE(FRAME_BYTES_MAX + 1)
  const nonsense = Buffer.concat([Buffer.from([0, 0, 0, 2]), Buffer.from('[]')])

  expect(() => new FrameReader().push(long)).toThrow(/too long/)
  expect(() => new FrameReader().push(nonsense)).toThrow(/does not contain a JSON object/)
})

test.each<KeeperRequest>([
  { kind: 'hello', protocol: 1 },
  { kind: 'probe', isNew: true },
  { kind: 'containerd' },
  { kind: 'run', key: 'k', argv: ['ip', 'link'], input: '', timeoutMs: 5 },
  { kind: 'sysctl', path: 'net/ipv4/ip_forward', value: '1' },
  { kind: 'open-logs', taskId: 'abc', logs: { fileBytes: 5, fileCount: 2 } },
  { kind: 'close-logs', taskId: 'abc' },
  {
    kind: 'open-ports',
    taskId: 'abc',
    backends: ['172.28.0.2'],
    ports: [
      {
        protocol: 'udp',
        publishedPort: 53,
        targetPort: 5353,
        preserveSource: true,
        hostAddress: '',
        hostInterface: 'eth1',
        openOn: ['192.0.2.1'],
      },
    ],
  },
  { kind: 'close-ports', taskId: 'abc' },
  { kind: 'list-ports' },
  { kind: 'call-plugin', key: 'k-undo', call: { name: 'p', method: 'IpamDriver.M', body: '{}' } },
  { kind: 'call-plugin', key: 'k', call: undefined },
  { kind: 'relay-api', target: '/run/tsswarm/docker.sock' },
  { kind: 'open-resolver', address: '172.28.0.1' },
  { kind: 'set-names', names: '{}' },
  {
    kind: 'start-process',
    taskId: 'a',
    argv: ['x'],
    env: ['A=1'],
    directory: '/',
    label: '',
    logs: { fileBytes: 5, fileCount: 2 },
  },
  { kind: 'signal-process', taskId: 'abc', signal: 15 },
  { kind: 'remove-process', taskId: 'abc' },
  { kind: 'list-processes' },
  { kind: 'end', forget: true },
])('request $kind survives a JSON round trip', (request) => {
  expect(decodeRequest(new Fields(JSON.parse(JSON.stringify(request))))).toEqual(request)
})

test.each([
  [{ kind: 'no-such' }, /does not support the request "no-such"/],
  [{ kind: 'open-logs', taskId: '../x' }, /"\.\.\/x" is not a valid task id/],
  [{ kind: 'open-logs' }, /field "taskId" must be a string/],
  [{ kind: 'hello', protocol: 1.5 }, /field "protocol" must be a whole number/],
  [{ kind: 'end', forget: 'yes' }, /field "forget" must be true or false/],
  [
    { kind: 'open-ports', taskId: 'a', backends: [], ports: [{ protocol: 'icmp' }] },
    /field "protocol" must be one of tcp, udp, sctp/,
  ],
])('request %j is refused with a specific error', (request, message) => {
  expect(() => decodeRequest(new Fields(request))).toThrow(message)
})

test('an error keeps its code, its message and whether it is retriable', () => {
  const error = new SwarmError('already-exists', 'port 80/tcp is in use', { retriable: true })

  const decoded = decodeError(new Fields(encodeError(error)))

  expect(decoded).toMatchObject({
    code: 'already-exists',
    message: 'port 80/tcp is in use',
    retriable: true,
  })
  expect(decodeError(new Fields(encodeError(new Error('bug')))).code).toBe('internal')
})
