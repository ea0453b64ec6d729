/** A home and its mirror on one host, with the real storage daemons. The test plays the managers. */
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { expect } from 'vitest'
import {
  emptyMirrorLink,
  emptyMirrorOrder,
  emptyVolumeClaim,
  type MirrorOrder,
  type VolumeSource,
} from '../../proto/gen/volumes.ts'
import { type CopyPlan, NAME, type NodeSetup, sh, VolumeNode } from './volume-nodes.ts'

export type Pair = { readonly a: VolumeNode; readonly b: VolumeNode; readonly faults: string[] }

/** Writes and syncs a file, without blocking the nodes in this process. */
export function write({ files }: VolumeNode, name: string, megabytes = 1): Promise<unknown> {
  return promisify(execFile)('dd', [
    'if=/dev/urandom',
    `of=${files}/${name}`,
    'bs=1M',
    `count=${megabytes}`,
    'conv=fsync',
  ])
}

export async function link(
  home: VolumeNode,
  mirror: VolumeNode,
  id: string,
  plan: CopyPlan = {},
): Promise<number> {
  const link = { ...emptyMirrorLink, id }
  home.setHome({ link, mirrorHost: '127.0.0.1', isOpen: true })
  const { bytes = 0 } = await mirror.copy(home, { ...plan, jobId: id, linkId: id })
  home.setHome({ link: { ...link, isComplete: true } })
  return bytes
}

export async function newPair(setup?: NodeSetup): Promise<Pair> {
  const [a, b] = [new VolumeNode('a', setup), new VolumeNode('b')]
  const faults: string[] = []
  a.data.watchLinks((_id, fault) => faults.push(fault))
  await a.run({ kind: 'claim', epoch: 1, claim: emptyVolumeClaim, wantsBlockFile: true })
  await a.open(1)
  await write(a, 'old', 20)
  await link(a, b, 'first')
  return { a, b, faults }
}

/** Gives the home its orders for a complete link, and returns what the mirror's need. */
export function letRead(
  home: VolumeNode,
  mirror: VolumeNode,
): { readonly source: VolumeSource; readonly order: MirrorOrder } {
  home.setHome({ readers: [{ jobId: 'first', nodeId: mirror.id, isFinal: false, momentId: '' }] })
  const source = { nodeId: home.id, addr: '', epoch: 1, hasSnapshots: false }
  return {
    source,
    order: { ...emptyMirrorOrder, volumeId: 'v1', name: NAME, link: home.home.link },
  }
}

export function killStorage({ directory }: VolumeNode, role: string): void {
  sh(directory, `kill -KILL $(cat ../run/blocks/*/${role}*.pid)`)
}

export async function takeOver(mirror: VolumeNode, linkId: string): Promise<void> {
  await mirror.run({ kind: 'promote', epoch: 2, linkId })
  await mirror.open(2)
}

export function expectEqualFiles(a: VolumeNode, b: VolumeNode): void {
  const other = `${b.directory}/${b.list('blocks/db/*/image')[0]}`
  expect(sh(a.directory, `cmp blocks/db/*/image ${other} 2>&1 || :`)).toBe('')
}
