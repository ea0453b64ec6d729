/**
 * Shows the files in any copy of a volume. The copy's node mounts it read-only while the request
 * lasts. A copy can be left from another volume of the same name, so no scope can own it.
 */
import { refusal, SwarmError } from '../../../lib/errors.ts'
import { nameOfNode } from '../../../manager/model/node.ts'
import { findVolume } from '../../../manager/model/volumes/homes.ts'
import type { View } from '../../../manager/store/view.ts'
import type { Node } from '../../../proto/gen/objects.ts'
import { nextMessage, outputOf } from '../../containers/container-messages.ts'
import type { Route } from '../../route.ts'
import { serveRaw } from '../../serve.ts'
import { findNode } from './nodes.ts'
import { readWithNodes } from './volume-status.ts'

const CONTENT_TYPE = 'application/octet-stream'

export const volumeLookRoutes: readonly Route[] = [
  serveRaw('POST /volumes/:name/look', async (api, ask, { name, body }) => {
    const { Epoch: epoch = 0, Path: path = '/', Mode: mode = 'list' } = body
    if (body.Node === '') throw refusal('Node must name the node that has the copy')
    const view = await readWithNodes(api, ask)
    const node = findNode(view, body.Node)
    const key = findKey(view, node, name, epoch)
    if (key === undefined)
      throw new SwarmError(
        'not-found',
        `${nameOfNode(node)} has no copy ${epoch === 0 ? '' : `${epoch} `}of volume ${name}: see 'tsswarm volume status ${name}'`,
      )
    const stream = await api.backend.openContainer(node.id)
    try {
      const lookAtCopy = { name, key, path, mode }
      await stream.send({ body: { kind: 'lookAtCopy', lookAtCopy } })
      const messages = stream[Symbol.asyncIterator]()
      // The node says that it has started, or refuses while the reply can still have a status.
      await nextMessage(messages)
      const open = (signal: AbortSignal): AsyncIterable<Uint8Array> =>
        outputOf(stream, messages, signal)
      return { kind: 'stream', contentType: CONTENT_TYPE, open }
    } catch (error) {
      stream.close()
      throw error
    }
  }),
]

/** Without a number, this takes the node's own volume, else its standby, else its newest kept copy. */
function findKey(view: View, node: Node, name: string, epoch: number): string | undefined {
  const volume = findVolume(view, name)
  const { copies = [], volumes = [] } = node.description?.volumeSupport ?? {}
  const listed = copies.filter((copy) => copy.name === name)
  const standby = listed.find(({ kind, volumeId }) => kind === 'standby' && volumeId === volume?.id)
  const known = (volume?.copies ?? []).filter(({ nodeId }) => nodeId === node.id)
  const kept = known.findLast((copy) => epoch === 0 || copy.epoch === epoch)
  const keptKey = kept && (kept.snapshot ? standby?.key : kept.key || `${volume?.id}.${kept.epoch}`)
  // A former home may not have set its copy aside yet.
  const numbered = listed.find(
    (copy) =>
      copy.epoch === epoch &&
      copy.kind !== 'standby' &&
      (volume === undefined || copy.volumeId === volume.id),
  )
  if (epoch !== 0) return kept?.key || (numbered?.key ?? keptKey)
  if (volume?.nodeId === node.id || volumes.some((each) => each.name === name)) return ''
  return standby?.key ?? keptKey ?? listed.toSorted((a, b) => b.sinceWallMs - a.sinceWallMs)[0]?.key
}
