/** Tests how published ports and errors are shown in service and task lists. */
import { expect, test } from 'vitest'
import { formatPortRanges, formatPorts, withCauseFirst } from './task-table.ts'

const port = (
  PublishedPort: number,
  TargetPort: number,
  more: Readonly<Record<string, string>> = {},
) => ({ PublishedPort, TargetPort, Protocol: 'tcp', ...more })

test.each([
  [[], ''],
  [[port(0, 80)], ''],
  [[port(8080, 80)], '*:8080->80/tcp'],
  [[port(8081, 81), port(8080, 80), port(8082, 82)], '*:8080-8082->80-82/tcp'],
  [[port(8080, 80), port(8081, 80)], '*:8080->80/tcp, *:8081->80/tcp'],
  [[port(53, 53, { Protocol: 'udp' }), port(54, 54)], '*:54->54/tcp, *:53->53/udp'],
  [
    [port(80, 80, { Address: '::1' }), port(81, 81, { Interface: 'eth0' })],
    '[::1]:80->80/tcp, eth0:81->81/tcp',
  ],
])('formatPortRanges(%j) is "%s"', (ports, text) => {
  expect(formatPortRanges(ports)).toBe(text)
})

test('formatPorts() shows each port of a task', () => {
  expect(formatPorts([port(8080, 80), port(8081, 81), port(0, 1)])).toBe(
    '*:8080->80/tcp,*:8081->81/tcp',
  )
})

test.each([
  [
    'task: non-zero exit (137): dockerexec: unhealthy container: wget: refused',
    'unhealthy: wget: refused (exit 137)',
  ],
  ['dockerexec: unhealthy container', 'unhealthy'],
  ['task: non-zero exit (137): OOM killed, limit 8 MiB', 'OOM killed, limit 8 MiB (exit 137)'],
  [
    'failed to create shim task: OCI runtime create failed: runc create failed: unable to start container process: exec: "serve": executable file not found in $PATH',
    '"serve" not found in $PATH',
  ],
  [
    'invalid mount config for type "bind": bind source path does not exist: /a',
    'bind source path does not exist: /a',
  ],
  ['task: non-zero exit (1)', 'task: non-zero exit (1)'],
])('withCauseFirst("%s") is "%s"', (error, text) => {
  expect(withCauseFirst(error)).toBe(text)
})
