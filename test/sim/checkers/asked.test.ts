/** Tests the checker that compares a started task with the spec that a client wrote. */
import { expect, test } from 'vitest'
import { emptyFileReference, type ServiceSpec } from '../../../proto/gen/specs.ts'
import { service, task } from '../../build.ts'
import { withLabel } from '../workload/specs.ts'
import { AskedChecker } from './asked.ts'

const asked = specOf('old')

/**
 * Returns a service spec as a client would write it. The spec refers to the given version of a
 * secret.
 */
function specOf(secretId: string): ServiceSpec {
  const secrets = [{ ...emptyFileReference, id: secretId, name: 'key', target: 'key' }]
  const { spec } = service({
    spec: { task: { container: { image: 'web:1', init: true, secrets } } },
  })
  if (spec === undefined) throw new Error('no spec')
  return { ...spec, annotations: withLabel(spec.annotations, 'c1.2') }
}

function starts(spec: ServiceSpec, checker = new AskedChecker()): string | undefined {
  checker.asks(asked)
  const made = { ...task({ id: 't1' }), spec: spec.task, serviceAnnotations: spec.annotations }
  return checker.findOther('w1', made)
}

test('a task may differ from the written spec only in the version of a secret', () => {
  expect(starts(asked)).toBeUndefined()
  expect(starts(specOf('new'))).toBeUndefined()
})

test('lost and changed fields are named', () => {
  const container = { ...asked.task?.container, init: false, image: 'web:2' }
  const changed = { ...asked, task: { ...asked.task, restart: undefined, container } }

  expect(starts(changed as ServiceSpec)).toBe(
    'G1: w1 starts task t1 with another image, init than c1.2 asks for',
  )
})

test('tasks of unknown writes are not checked', () => {
  expect(starts({ ...asked, annotations: withLabel(undefined, 'c9'), task: undefined })).toBe(
    undefined,
  )
})
