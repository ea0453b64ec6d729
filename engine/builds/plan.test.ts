/** Tests how Dockerfiles are split into stages. */
import { expect, test } from 'vitest'
import { parseDockerfile } from '../../lib/dockerfile/parse.ts'
import { planStages, withoutUnusedStages } from './plan.ts'

const TEXT = 'ARG V=1\nFROM a AS One\nRUN x\nFROM b\nRUN y\nRUN z'

function plan(text: string, target = '', labels: ReadonlyMap<string, string> = new Map()) {
  return planStages(parseDockerfile(text), { target, labels })
}

test.each([
  ['', 2, 6],
  ['one', 1, 3],
  ['0', 1, 3],
])('the target "%s" has %i stages', (target, stages, count) => {
  expect(plan(TEXT, target)).toMatchObject({ count, stages: { length: stages } })
})

test.each([
  ['FROM x', []],
  ['FROM Two', [0, 1]],
  ['FROM $LAST', [2]],
  ['FROM x\nCOPY --from=0 a b', [0]],
  ['FROM x\nRUN --mount=type=bind,from=three,target=/m y', [2]],
  ['FROM x\nARG S\nCOPY --from=$S a b', [0, 1, 2]],
])('buildx builds only the stages that %j uses', (last, used) => {
  const all = plan(`FROM a AS one\nFROM one AS two\nFROM c AS three\n${last}`)
  const { stages } = withoutUnusedStages(all, (name) => (name === 'LAST' ? 'three' : undefined))

  expect(stages.map(({ position }) => position)).toEqual([...used, 3])
})

test('labels are instructions of the last stage', () => {
  const { stages } = plan('FROM a', '', new Map([['a', 'x $Y "z"']]))

  expect(stages[0]?.instructions).toMatchObject([{ name: 'LABEL', text: '"a"="x \\$Y \\"z\\""' }])
})

test.each([
  ['RUN x', '', 'no build stage in current context'],
  ['ENV a=b\nFROM x', '', 'no build stage in current context'],
  [TEXT, 'three', 'failed to reach build target three in Dockerfile'],
  ['FROM a AS', '', 'FROM requires either one or three arguments'],
  ['FROM a AS 1', '', 'invalid name for build stage: "1"'],
])('%j with the target "%s" is refused', (text, target, reason) => {
  expect(() => plan(text, target)).toThrow(reason)
})
