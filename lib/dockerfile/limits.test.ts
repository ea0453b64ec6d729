/** Tests that Dockerfiles and ignore files of odd sizes are parsed or refused quickly. */
import { expect, test } from 'vitest'
import { planStages, withoutUnusedStages } from '../../engine/builds/plan.ts'
import { applyChanges } from '../../engine/images/format/config-changes.ts'
import { refusalOf } from '../../test/odd-input.ts'
import { isIgnored } from './ignore.ts'
import { parseDockerfile, parseTriggers } from './parse.ts'

test.each([
  ['a directive with many spaces', `# a=b${' '.repeat(500_000)}c\nFROM a`, 'accepted'],
  ['many continued lines', `FROM a\nRUN ${'a \\\n'.repeat(100_000)}b`, 'accepted'],
  ['a chain of ONBUILD', `FROM a\n${'ONBUILD '.repeat(100_000)}RUN a`, 'accepted'],
  ['many stages', 'FROM a\n'.repeat(100_000), 'more than 5000 instructions'],
  ['many flags', `FROM a\nRUN ${'--mount=target=/a '.repeat(20_000)}a`, 'more than 500 flags'],
  ['a long name of a here-document', `FROM a\nCOPY <<${'a'.repeat(300)} /`, 'at most 255'],
  ['nested defaults', `FROM ${'${A:-'.repeat(100_000)}`, 'nested more than 50 deep'],
])('a Dockerfile with %s', (_, text, result) => {
  const plan = () => planStages(parseDockerfile(text), { target: '', labels: new Map() })

  expect(refusalOf(() => withoutUnusedStages(plan(), () => undefined))).toContain(result)
})

test.each([
  ['all ports of two protocols', 'EXPOSE 1-65535 1-65535/udp', 'accepted'],
  ['a repeated range', `EXPOSE ${'1-65535 '.repeat(1_000)}`, 'expand to more than'],
  ['many copies of a range', `EXPOSE 1-30000\n${'EXPOSE 1\n'.repeat(1_000)}`, 'expand to more'],
  ['a doubling variable', `ENV A=x\n${'ENV A=$A$A\n'.repeat(40)}`, 'expand to more than'],
  ['a growing folder', 'WORKDIR a\n'.repeat(3_000), 'expand to more than'],
])('a change with %s', (_, text, result) => {
  expect(refusalOf(() => applyChanges({}, [text]))).toContain(result)
})

test('the triggers of a base image have the limits of a Dockerfile', () => {
  const parse = (texts: readonly string[]) => refusalOf(() => parseTriggers(texts, '\\'))

  expect(parse(Array(6_000).fill('RUN a'))).toContain('more than 5000 instructions')
  expect(parse([`RUN ${'a'.repeat(2 ** 20)}`])).toContain('is larger than')
})

test.each([
  ['a long pattern', '?'.repeat(100_000), 'a', 'patterns of up to 4096 characters'],
  ['many patterns', 'a\n'.repeat(100_000), 'a', 'can have 10000 patterns'],
  ['open brackets', `${'['.repeat(4_000)}\n`.repeat(200), 'a', 'syntax error'],
  ['a deep path', '**a**b\n'.repeat(20), 'a/'.repeat(4_000), 'accepted'],
  ['many stars and a long path', '*a*a*b\n'.repeat(9_000), 'a'.repeat(4_000), 'too many patterns'],
])('an ignore file with %s', (_, text, path, result) => {
  expect(refusalOf(() => isIgnored(text, path))).toContain(result)
})
