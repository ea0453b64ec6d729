/** Tests what `tsswarm upgrade` refuses before it logs in to a host. */
import { createHash } from 'node:crypto'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { CLUSTER_VERSION } from '../../manager/model/cluster-version.ts'
import { runCli } from '../../test/cli-world.ts'
import { saveContext, useContext } from '../context/store.ts'
import { packTarball } from '../release/tarball.ts'
import { CLUSTER_VERSION_FILE, readTarget } from './archives.ts'

const SOURCE = readFileSync(join(import.meta.dirname, '../../manager/model/cluster-version.ts'))
const folder = mkdtempSync(join(tmpdir(), 'tsswarm-upgrade-'))
// There is no `ssh` in this PATH.
const env = { TSSWARM_CONFIG: folder, PATH: folder }

function pack(processor: string, version: string): Promise<Uint8Array> {
  const top = `tsswarm-1.0.0-linux-${processor}`
  return packTarball([
    { kind: 'file', path: `${top}/package.json`, data: Buffer.from(JSON.stringify({ version })) },
    { kind: 'file', path: `${top}/${CLUSTER_VERSION_FILE}`, data: SOURCE },
  ])
}

beforeAll(async () => {
  const x64 = await pack('x64', '1.0.0+a')
  const files = {
    x64,
    swapped: await pack('x64', '1.0.0+b'),
    cut: x64.subarray(0, -4),
    arm64: await pack('arm64', '1.0.0+a'),
    other: await pack('arm64', '1.0.0+b'),
    odd: await pack('x64', '../etc'),
    riscv: await pack('riscv64', '1.0.0'),
    SHA256SUMS: ['x64', 'swapped']
      .map((name) => `${createHash('sha256').update(x64).digest('hex')}  ${name}\n`)
      .join(''),
  }
  for (const [name, data] of Object.entries(files)) writeFileSync(join(folder, name), data)
  saveContext(env, { name: 'shop', addresses: ['ssh://root@a'], machines: [] })
  useContext(env, 'shop')
})

afterAll(() => rmSync(folder, { recursive: true }))

test('the archives tell their version, their processors and the format of their store', async () => {
  const [x64, arm64] = [join(folder, 'x64'), join(folder, 'arm64')]

  expect(await readTarget([x64, arm64], (path) => `sum of ${path}`)).toEqual({
    version: '1.0.0+a',
    clusterVersion: CLUSTER_VERSION,
    paths: new Map(
      Object.entries({ x64, arm64 }).map(([name, path]) => [
        name,
        { path, sha256: `sum of ${path}` },
      ]),
    ),
  })
})

test.each([
  ['./none', 125, '/none: '],
  ['./contexts.json', 125, 'is not a whole release archive'],
  ['--allow-unsigned ./cut', 125, 'is not a whole release archive'],
  ['--allow-unsigned ./odd', 125, 'it has other files'],
  ['--allow-unsigned ./riscv', 125, 'it has other files'],
  ['./swapped', 125, 'does not have the checksum in'],
  ['--allow-unsigned ./x64 ./x64', 125, 'two archives are for x64'],
  ['--allow-unsigned ./x64 ./other', 125, 'the versions 1.0.0+a and 1.0.0+b'],
  ['--allow-unsigned', 125, 'needs an archive'],
  ['--timeout 0s ./x64', 125, 'at least 1s'],
  ['--monitor soon ./x64', 125, 'must be a duration'],
  ['./x64 ./arm64', 125, 'add --allow-unsigned'],
  ['--allow-unsigned ./x64 ./arm64', 1, 'ssh is not installed'],
])('upgrade %s is refused', async (line, code, message) => {
  const args = ['upgrade', ...line.replaceAll('./', `${folder}/`).split(' ')]

  expect(await runCli('', args, { env })).toEqual({
    code,
    out: '',
    err: expect.stringContaining(message),
  })
})
