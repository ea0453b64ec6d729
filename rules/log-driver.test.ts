/**
 * Tests how Docker's log driver options limit the retained output, and which options are refused.
 */
import { expect, test } from 'vitest'
import { LOG_LIMITS, parseLogDriver } from './log-driver.ts'

const driver = (name: string, options: Readonly<Record<string, string>> = {}) => ({
  name,
  options: new Map(Object.entries(options)),
})

test.each([
  [undefined, LOG_LIMITS],
  [driver(''), LOG_LIMITS],
  [driver('local'), LOG_LIMITS],
  [driver('json-file', { 'max-size': '10m', 'max-file': '3' }), [10_000_000, 3]],
  [driver('', { 'max-size': '200k', 'max-file': '10' }), [200_000, 10]],
  [driver('local', { 'max-size': '1.5 GB' }), [1_500_000_000, 5]],
  [driver('json-file', { 'max-size': '10k', 'max-file': '3' }), [150_000, 3]],
  [driver('local', { 'max-file': '7' }), [LOG_LIMITS.fileBytes, 7]],
  // With `max-size` but no `max-file`, Docker keeps one log file. tsswarm keeps two of half the
  // size.
  [driver('json-file', { 'max-size': '20MiB' }), [10_000_000, 2]],
  [driver('json-file', { 'max-size': '20000001', 'max-file': '1' }), [10_000_000, 2]],
])('%j has log limits %j', (given, expected) => {
  const { fileBytes, fileCount } = parseLogDriver(given)

  expect({ fileBytes, fileCount }).toEqual(
    Array.isArray(expected) ? { fileBytes: expected[0], fileCount: expected[1] } : expected,
  )
})

test.each([
  [driver('none', { anything: 'x' }), [0, 1]],
  [driver('syslog'), [LOG_LIMITS.fileBytes, 10]],
  [driver('journald', { 'cache-max-size': '1m' }), [1_000_000, 5]],
  [driver('fluentd', { 'cache-max-size': '1m', 'cache-max-file': '2' }), [1_000_000, 2]],
  [driver('json-file', { 'max-size': '1m', 'max-file': '3', compress: 'true' }), [1_000_000, 3]],
])('%j has the local log limits %j', (given, [fileBytes, fileCount]) => {
  expect(parseLogDriver(given)).toEqual({ fileBytes, fileCount })
})

test.each([
  driver('json-file', { tag: '{{.Name}}', labels: 'a,b', 'labels-regex': '^com', env: 'A' }),
  driver('json-file', { 'env-regex': '^(OS|USER)', mode: 'non-blocking', 'max-buffer-size': '4m' }),
  driver('local', { compress: 'false', mode: 'blocking', tag: 'x', labels: 'a', env: 'A' }),
  driver('fluentd', { 'fluentd-async-connect': 'true' }),
  driver('syslog', { 'syslog-address': 'tcp+tls://[fe80::1]:6514', 'syslog-facility': 'local7' }),
  driver('gelf', { 'gelf-address': 'udp://graylog:12201', 'gelf-compression-type': 'none' }),
  driver('fluentd', { 'fluentd-address': 'fluentd:24224', 'fluentd-async': 'true' }),
])('%j is accepted', (given) => {
  expect(() => parseLogDriver(given)).not.toThrow()
})

test.each([
  [driver('awslogs'), 'TaskTemplate.LogDriver.Name: "awslogs" is not supported: use fluentd'],
  [driver('loki'), '"loki" is not supported: use fluentd or syslog'],
  [driver('sysloc'), "LogDriver.Name: logger: no log driver named 'sysloc' is registered, use one"],
  [driver('syslog', { bogus: '1' }), "unknown log opt 'bogus' for syslog log driver"],
  [driver('', { 'gelf-address': 'x' }), "unknown log opt 'gelf-address' for json-file log driver"],
  [driver('local', { tags: 'x' }), "unknown log opt 'tags' for local log driver"],
  [driver('local', { mode: 'fast' }), 'logger: logging mode not supported: fast'],
  [driver('', { 'max-buffer-size': '1m' }), "only supported with 'mode=non-blocking'"],
  [driver('', { 'max-size': '1m', compress: 'true' }), 'compress cannot be true when max-file is'],
  [driver('', { compress: 'maybe' }), 'Options.compress: "maybe" is neither true nor false'],
  [driver('', { tag: '{{.Nme}}' }), 'LogDriver.Options.tag: '],
  [
    driver('', { 'labels-regex': '(' }),
    'Options.labels-regex: "(" is not a valid regular expression',
  ],
  [
    driver('', { 'max-size': '-1' }),
    'LogDriver.Options.max-size: "-1" is not a valid size, use one like',
  ],
  [driver('', { 'max-size': '' }), 'LogDriver.Options.max-size: "" is not a valid size'],
  [
    driver('', { 'max-size': '99999p' }),
    'LogDriver.Options.max-size: "99999p" is not a valid size',
  ],
  [driver('', { 'max-size': '0' }), 'LogDriver.Options.max-size: "0" is less than 1 byte'],
  [
    driver('', { 'max-file': '0' }),
    'LogDriver.Options.max-file: "0" is not a number from 1 to 1000',
  ],
  [driver('', { 'max-file': '1e2' }), 'LogDriver.Options.max-file: "1e2" is not a number'],
])('%j is refused', (given, message) => {
  expect(() => parseLogDriver(given)).toThrow(message)
})
