/**
 * Tests Docker's options for log drivers that send lines to a server: defaults, addresses, and
 * refused values.
 */
import { expect, test } from 'vitest'
import { formatLogAddress, parseLogTarget } from './log-target.ts'

const parse = (name: string, options: Readonly<Record<string, string>> = {}) =>
  parseLogTarget({ name, options: new Map(Object.entries(options)) }, 'Options')

test.each([
  ['syslog', {}, 'unixgram:///dev/log'],
  ['syslog', { 'syslog-address': 'udp://logs' }, 'udp://logs:514'],
  ['syslog', { 'syslog-address': 'tcp+tls://10.0.0.1:6514' }, 'tcp+tls://10.0.0.1:6514'],
  ['syslog', { 'syslog-address': 'unix:///run/x.sock' }, 'unix:///run/x.sock'],
  ['gelf', { 'gelf-address': 'tcp://[::1]:12201' }, 'tcp://[::1]:12201'],
  ['fluentd', {}, 'tcp://127.0.0.1:24224'],
  ['fluentd', { 'fluentd-address': 'logs' }, 'tcp://logs:24224'],
  ['fluentd', { 'fluentd-address': 'tls://logs:1' }, 'tcp+tls://logs:1'],
  ['journald', {}, 'unixgram:///run/systemd/journal/socket'],
])('%s with %j sends to %s', (name, options, address) => {
  expect(formatLogAddress(parse(name, options).address)).toBe(address)
})

test('omitted options get their default values', () => {
  expect(parse('syslog').protocol).toEqual({ kind: 'syslog', facility: 3, format: '' })
  expect(parse('gelf', { 'gelf-address': 'udp://h:1' }).protocol).toEqual({
    kind: 'gelf',
    compression: 'gzip',
    compressionLevel: 1,
  })
  const { protocol, retryMs, retriesMax } = parse('fluentd')
  expect(protocol).toEqual({ kind: 'fluentd', hasNanoseconds: false, wantsAck: false })
  expect([retryMs, retriesMax]).toEqual([1_000, undefined])
})

test('retry, timeout and limit options are parsed', () => {
  const options = {
    'fluentd-retry-wait': '1m30s',
    'fluentd-max-retries': '3',
    'fluentd-buffer-limit': '10',
    'fluentd-write-timeout': '500ms',
    'fluentd-read-timeout': '2s',
    'fluentd-async-reconnect-interval': '5s',
    'max-buffer-size': '4m',
  }
  expect(parse('fluentd', options)).toMatchObject({
    retryMs: 90_000,
    retriesMax: 3,
    linesMax: 10,
    writeMs: 500,
    ackMs: 2_000,
    reconnectMs: 5_000,
    waitingBytesMax: 4 * 1_024 ** 2,
  })
})

test.each([
  ['syslog', { 'syslog-address': 'logs:514' }, 'syslog-address should be in form proto://address'],
  [
    'syslog',
    { 'syslog-address': 'tcp://logs:99999' },
    'is not a valid address, use one like tcp://',
  ],
  ['syslog', { 'syslog-facility': 'local8' }, 'Options.syslog-facility: invalid syslog facility'],
  ['syslog', { 'syslog-facility': '24' }, 'invalid syslog facility'],
  ['syslog', { 'syslog-format': 'rfc1' }, 'Invalid syslog format'],
  ['gelf', {}, 'gelf-address is a required parameter'],
  ['gelf', { 'gelf-address': 'http://h:1' }, 'gelf: endpoint needs to be TCP or UDP'],
  ['gelf', { 'gelf-address': 'udp://h' }, 'please provide gelf-address as proto://host:port'],
  [
    'gelf',
    { 'gelf-address': 'tcp://h:1', 'gelf-compression-type': 'gzip' },
    'compression is only supported on UDP',
  ],
  [
    'gelf',
    { 'gelf-address': 'udp://h:1', 'gelf-compression-type': 'lz4' },
    'unknown value "lz4" for log opt "gelf-compression-type" for gelf log driver',
  ],
  [
    'gelf',
    { 'gelf-address': 'udp://h:1', 'gelf-tcp-max-reconnect': '1' },
    '"gelf-tcp-max-reconnect" is only valid for TCP',
  ],
  ['fluentd', { 'fluentd-retry-wait': '5' }, '"5" is not a valid duration'],
  ['fluentd', { 'fluentd-async-reconnect-interval': '1ms' }, 'must be between 100ms and 10s'],
])('%s with %j is refused', (name, options, message) => {
  expect(() => parse(name, options)).toThrow(message)
})
