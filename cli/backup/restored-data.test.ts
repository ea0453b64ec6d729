/** Tests what a restore of the swarm says about the backups that it has brought back. */
import { expect, test } from 'vitest'
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import type { BackupFactsJson } from '../../rules/api/volume-status.ts'
import { judgeRestoredData } from './restored-data.ts'

const FACTS: BackupFactsJson = {
  CreatedAt: '2030-01-01T10:00:00Z',
  Method: 'snapshot',
  Empty: false,
  Origin: 'this-volume',
  Set: 'first',
  OneInstant: true,
}

function newVolume(Name: string, BackupFacts: BackupFactsJson) {
  const Outcomes = [{ Kind: 'restore', Cause: 'lost-home', BackupFacts }] as const
  return { Name, Labels: { [STACK_LABEL]: 'shop' }, Outcomes }
}

test('data that has survived with other code is a failure', () => {
  const volume = { Name: 'db', Labels: {}, Outcomes: [], OtherCode: 'no task runs on it' }

  expect(judgeRestoredData([volume])).toEqual({ notes: [], failures: ['no task runs on it'] })
})

test.each<[Partial<BackupFactsJson>, string | undefined, string | undefined]>([
  [{}, undefined, undefined],
  [{ Misfit: 'it is old' }, undefined, 'volume db may not fit its services, because it is old'],
  [{ ReturnedRevision: 3 }, 'stack shop went back to revision 3', undefined],
  [{ Set: 'second' }, 'volumes db, files are not from one instant', undefined],
  [{ OneInstant: false }, 'volumes db, files are not from one instant', undefined],
  [{ NewerAt: '2030-01-01T11:00:00Z' }, 'volume db has a newer backup', undefined],
  [{ NewerAt: '2030-01-02T10:00:00Z' }, undefined, 'volume db has a newer backup'],
])('a backup with %j', (facts, note, failure) => {
  const volumes = [newVolume('db', { ...FACTS, ...facts }), newVolume('files', FACTS)]

  expect(judgeRestoredData(volumes)).toEqual({
    notes: note ? [expect.stringContaining(note)] : [],
    failures: failure ? [expect.stringContaining(failure)] : [],
  })
})

test('a switch to a standby names the kept copy', () => {
  const Outcomes = [{ Kind: 'promote', Cause: 'newer-copy' }] as const
  const Copies = [
    { Epoch: 1, Node: 'h1', IsFound: true },
    { Epoch: 2, Node: 'h2' },
  ]

  expect(judgeRestoredData([{ Name: 'db', Labels: {}, Outcomes, Copies }]).notes).toEqual([
    expect.stringMatching(/db keeps copy 1 on h1, which may have writes.*volume status db/),
  ])
})
