/**
 * Tests what a merge does with registry credentials. `api/service-updates.test.ts` tests the rest.
 */
import { expect, test } from 'vitest'
import { emptyServiceSpec, type ServiceSpec } from '../../proto/gen/specs.ts'
import { service } from '../../test/build.ts'
import { mergeSpecs } from './merge-spec.ts'

function specOf(image: string, registryAuth = ''): ServiceSpec {
  return (
    service({ spec: { task: { container: { image, registryAuth } } } }).spec ?? emptyServiceSpec
  )
}

test("a client's credentials are not merged with another client's registry", () => {
  const [read, asked] = [specOf('one.example/a:1'), specOf('one.example/a:1', 'new')]
  const mergeWith = (image: string) => mergeSpecs({ read, asked, present: specOf(image) })

  expect(mergeWith('one.example/a:2')).toEqual(specOf('one.example/a:2', 'new'))
  expect(() => mergeWith('two.example/a:1')).toThrow('update out of sequence')
})
