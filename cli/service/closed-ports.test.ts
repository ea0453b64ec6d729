/** Tests the messages about a service's published ports that are not open on some nodes. */
import { expect, test } from 'vitest'
import { formatClosedNote, listClosedWarnings, withClosedNote } from './closed-ports.ts'

const closedOn = (node: string) => ({
  Protocol: 'tcp',
  PublishedPort: 8086,
  NodeID: node,
  NodeName: node,
  Reason: 'httpd (pid 77) uses it',
})

test('the closed-port note names up to three nodes and counts the rest', () => {
  expect(formatClosedNote({})).toBe('')
  expect(formatClosedNote({ ClosedPorts: [closedOn('h2')] })).toBe(
    ' (not open on h2: httpd (pid 77) uses it)',
  )
  const many = ['h1', 'h2', 'h3', 'h4', 'h4', 'h5'].map(closedOn)
  expect(formatClosedNote({ ClosedPorts: many })).toMatch(
    /^ \(not open on h1: .+; h2: .+; h3: .+; and 2 more\)$/,
  )
})

test('a warning names port, node and program', () => {
  expect([...listClosedWarnings({ ClosedPorts: [closedOn('h2')] }).values()]).toEqual([
    'warning: port 8086/tcp is not open on h2: httpd (pid 77) uses it',
  ])
})

test('on a terminal, the note comes before the ports', () => {
  const service = { ClosedPorts: [closedOn('h2')] }
  const note = '(not open on h2: httpd (pid 77) uses it)'

  expect(withClosedNote('*:8086->80/tcp', service, true)).toBe(`${note} *:8086->80/tcp`)
  expect(withClosedNote('*:8086->80/tcp', service, false)).toBe(`*:8086->80/tcp ${note}`)
  expect(withClosedNote('*:8086->80/tcp', {}, true)).toBe('*:8086->80/tcp')
})
