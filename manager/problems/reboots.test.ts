/** Tests the advice after an interrupted rolling reboot. */
import { expect, test } from 'vitest'
import { REBOOT_LABEL } from '../../rules/node-reports.ts'
import { node } from '../../test/build.ts'
import { findReboots } from './reboots.ts'

test('the advice reboots no host that the run has left out', () => {
  const labels = new Map([[REBOOT_LABEL, '2026-01-01T00:00:00.000Z,boot,']])
  const marked = node({ id: 'a', spec: { annotations: { labels } } })

  expect(findReboots([marked])[0]?.fix).toMatch(/machine reboot --all$/)
  expect(findReboots([marked, node({ id: 'b' })])[0]?.fix).toMatch(/machine reboot a$/)
})
