/** Tests picking out a container's processes from the host's process list. */
import { expect, test } from 'vitest'
import { parseProcessTable, parsePsArgs } from './process-table.ts'

const OUTPUT = `UID          PID    PPID  C STIME TTY          TIME CMD
root           1       0  0 10:00 ?        00:00:01 /sbin/init
web           70       1  0 10:01 ?        00:00:00 httpd -f  -p 8080
root          71       1  0 10:01 ?        00:00:00 sshd: 70
`

test('returns only the container’s processes, with their complete commands', () => {
  expect(parseProcessTable(OUTPUT, new Set([70, 99]))).toEqual({
    titles: ['UID', 'PID', 'PPID', 'C', 'STIME', 'TTY', 'TIME', 'CMD'],
    processes: [{ cells: ['web', '70', '1', '0', '10:01', '?', '00:00:00', 'httpd -f -p 8080'] }],
  })
})

test('refuses an output without process IDs', () => {
  expect(() => parseProcessTable('COMMAND\ninit\n', new Set([1]))).toThrow('find PID field')
})

test('ps gets options and column names, but no formats', () => {
  expect(parsePsArgs('-eo pid,%cpu,wchan:14')).toEqual(['-eo', 'pid,%cpu,wchan:14'])
  for (const text of ['-o ppid=PID', '-o %p7%a']) expect(() => parsePsArgs(text)).toThrow('ps_args')
})
