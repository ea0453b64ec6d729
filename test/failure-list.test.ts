/** Tests the summary of failures that ends the output of `npm test`. */
import { expect, test } from 'vitest'
import { listFailures } from './failure-list.ts'

test('failed tests and broken files are listed with their errors', () => {
  const assertionResults = [
    { fullName: 'works', status: 'passed', failureMessages: [] },
    { fullName: 'breaks', status: 'failed', failureMessages: ['expected 1 to be 0'] },
  ]
  const testResults = [
    { name: 'a.test.ts', status: 'failed', message: '', assertionResults },
    { name: 'b.test.ts', status: 'failed', message: 'the hook timed out', assertionResults: [] },
    { name: 'c.test.ts', status: 'passed', message: '', assertionResults: [] },
  ]

  expect(listFailures('e2e', { testResults })).toEqual([
    'FAILED a.test.ts: breaks\nexpected 1 to be 0',
    'FAILED b.test.ts\nthe hook timed out',
  ])
})

test('a file whose process died is listed with that cause', () => {
  const assertionResults = [{ fullName: 'crashes', status: 'pending', failureMessages: [] }]
  const testResults = [{ name: 'a.test.ts', status: 'failed', message: '', assertionResults }]

  expect(listFailures('unit', { testResults })).toEqual([
    expect.stringMatching(/^FAILED a.test.ts\nits process died/),
  ])
})

test('a run that failed without a failed test is listed too', () => {
  expect(listFailures('e2e', {})).toEqual([expect.stringContaining('unhandled error')])
})
