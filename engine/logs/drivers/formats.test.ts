/**
 * Tests the bytes that each log driver sends against the specifications: RFC 3164, 5424 and 5425,
 * GELF 1.1, Fluentd's forward protocol 1, and systemd's native journal protocol.
 */
import { gunzipSync, inflateSync } from 'node:zlib'
import { describe, expect, test } from 'vitest'
import { newFluentdFormat } from './fluentd-format.ts'
import { newGelfFormat } from './gelf-format.ts'
import { newJournaldFormat } from './journald-format.ts'
import type { ShippedLine, ShippedSource } from './shipped-line.ts'
import { newSyslogFormat } from './syslog-format.ts'

const source: ShippedSource = {
  containerId: 'abcdefghijklmnopqrstuvwxy',
  containerName: 'web.1.x',
  createdMs: 1_000,
  imageId: 'sha256:01',
  imageName: 'nginx',
  command: 'nginx',
  hostname: 'node-1',
  tag: 'web',
  attributes: new Map([['com.example.team', 'blue']]),
}
const line: ShippedLine = {
  data: Buffer.from('hello'),
  stream: 'stdout',
  timestampMs: Date.UTC(2026, 0, 2, 3, 4, 5, 67),
  timestampNs: 89_012,
}
const random = { bytes: (length: number) => new Uint8Array(length).fill(7), integer: () => 0 }
const textOf = ({ packets }: { readonly packets: readonly Uint8Array[] }) =>
  packets.map((packet) => Buffer.from(packet).toString('latin1'))

describe('syslog', () => {
  test.each([
    ['', 'udp', 0, '<30>Jan  2 03:04:05 web[9]: hello\n'],
    ['rfc3164', 'tcp', 60, '<30>Jan  2 04:04:05 node-1 web[9]: hello\n'],
    ['rfc5424', 'udp', 0, '<30>1 2026-01-02T03:04:05Z node-1 web 9 web - hello\n'],
    ['rfc5424', 'tls', 0, '52 <30>1 2026-01-02T03:04:05Z node-1 web 9 web - hello\n'],
    ['rfc3164', 'tls', 0, '<30>Jan  2 03:04:05 node-1 web[9]: hello\n'],
    [
      'rfc5424micro',
      'tcp',
      -210,
      '<30>1 2026-01-01T23:34:05.067089-03:30 node-1 web 9 web - hello\n',
    ],
  ] as const)('format %j over %s, %d minutes ahead', (format, transport, ahead, expected) => {
    const protocol = { kind: 'syslog', facility: 3, format } as const
    const place = { transport, pid: 9, offsetMinutes: () => ahead }

    expect(textOf(newSyslogFormat(protocol, source, place)(line))).toEqual([expected])
  })

  test('stderr lines have the error severity', () => {
    const protocol = { kind: 'syslog', facility: 16, format: '' } as const
    const place = { transport: 'udp', pid: 9, offsetMinutes: () => 0 } as const
    const [text] = textOf(newSyslogFormat(protocol, source, place)({ ...line, stream: 'stderr' }))

    expect(text).toMatch(/^<131>/)
  })
})

describe('gelf', () => {
  const protocol = { kind: 'gelf', compression: 'none', compressionLevel: 1 } as const
  const datagrams = { isDatagram: true, random }

  test('a message has the fields of Docker', () => {
    const [text = ''] = textOf(newGelfFormat(protocol, source, datagrams)(line))

    expect(JSON.parse(text)).toEqual({
      version: '1.1',
      host: 'node-1',
      short_message: 'hello',
      level: 6,
      timestamp: line.timestampMs / 1_000,
      _container_id: source.containerId,
      _container_name: 'web.1.x',
      _command: 'nginx',
      _image_id: 'sha256:01',
      _image_name: 'nginx',
      _tag: 'web',
      _created: '1970-01-01T00:00:01.000Z',
      '_com.example.team': 'blue',
    })
  })

  test('it is compressed over UDP, and ends with a zero byte over TCP', () => {
    const plain = textOf(newGelfFormat(protocol, source, datagrams)(line))
    const zip = newGelfFormat({ ...protocol, compression: 'gzip' }, source, datagrams)(line)
    const zlib = newGelfFormat({ ...protocol, compression: 'zlib' }, source, datagrams)(line)
    const tcp = newGelfFormat(protocol, source, { isDatagram: false, random })(line)

    expect(gunzipSync(zip.packets[0] ?? '').toString()).toBe(plain[0])
    expect(inflateSync(zlib.packets[0] ?? '').toString()).toBe(plain[0])
    expect(textOf(tcp)).toEqual([`${plain[0]}\0`])
  })

  test('a long message is split into numbered chunks, and an empty one is dropped', () => {
    const format = newGelfFormat(protocol, source, datagrams)
    const { packets } = format({ ...line, data: Buffer.alloc(3_000, 'x') })
    const heads = packets.map((packet) => [...packet.subarray(0, 12)])
    const whole = Buffer.concat(packets.map((packet) => packet.subarray(12))).toString()

    expect(heads).toEqual([0, 1, 2].map((at) => [0x1e, 0x0f, 7, 7, 7, 7, 7, 7, 7, 7, at, 3]))
    expect(JSON.parse(whole).short_message).toHaveLength(3_000)
    expect(format({ ...line, data: new Uint8Array(0) }).packets).toEqual([])
  })
})

describe('fluentd', () => {
  const plain = { ...source, containerId: 'i', containerName: 'n', attributes: new Map() }
  const record =
    '\x84\xaccontainer_id\xa1i\xaecontainer_name\xa2/n\xa6source\xa6stdout\xa3log\xa5hello'

  test('an event contains the tag, time, record and options', () => {
    const protocol = { kind: 'fluentd', hasNanoseconds: false, wantsAck: false } as const
    const [text] = textOf(newFluentdFormat(protocol, plain, random)(line))

    // The bytes `69 57 35 a5` encode the time 2026-01-02T03:04:05Z.
    expect(text).toBe(`\x94\xa3web\xce\x69\x57\x35\xa5${record}\x80`)
  })

  test('an event has nanoseconds and a chunk id if they are enabled', () => {
    const protocol = { kind: 'fluentd', hasNanoseconds: true, wantsAck: true } as const
    const event = newFluentdFormat(protocol, plain, random)(line)
    const id = Buffer.alloc(16, 7).toString('base64')
    const nanoseconds = Buffer.alloc(4)
    nanoseconds.writeUInt32BE(67_089_012)

    expect(event.ack).toBe(id)
    expect(textOf(event)).toEqual([
      `\x94\xa3web\xd7\x00\x69\x57\x35\xa5${nanoseconds.toString('latin1')}${record}\x81\xa5chunk\xb8${id}`,
    ])
  })

  test('a part of a long line includes its id and ordinal', () => {
    const protocol = { kind: 'fluentd', hasNanoseconds: false, wantsAck: false } as const
    const part = { id: 'x', ordinal: 2, isLast: true }
    const [text] = textOf(newFluentdFormat(protocol, plain, random)({ ...line, part }))

    expect(text).toContain('\xafpartial_message\xa4true\xaapartial_id\xa1x')
    expect(text).toContain('\xafpartial_ordinal\xa12\xacpartial_last\xa4true')
  })
})

test('journald fields are encoded, with a length prefix for multiline values', () => {
  const attributes = new Map([
    ['_com.example.team', 'blue'],
    ['poem', 'a\nb'],
  ])
  const [text = ''] = textOf(newJournaldFormat({ ...source, attributes }, 'e')(line))

  expect(text.split('\n').slice(0, 8)).toEqual([
    ...['MESSAGE=hello', 'CONTAINER_ID=abcdefghijkl', `CONTAINER_ID_FULL=${source.containerId}`],
    ...['CONTAINER_NAME=web.1.x', 'CONTAINER_TAG=web', 'IMAGE_NAME=nginx'],
    ...['SYSLOG_IDENTIFIER=web', 'CONTAINER_LOG_EPOCH=e'],
  ])
  expect(text).toContain('\nCOM_EXAMPLE_TEAM=blue\nPOEM\n\x03\0\0\0\0\0\0\0a\nb\nPRIORITY=6\n')
  expect(text).toContain('\nSYSLOG_TIMESTAMP=2026-01-02T03:04:05.067089012Z\n')
})
