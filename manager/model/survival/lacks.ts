/** Says which programs the hosts lack for mirrors and backups, and how to get them. */
import type { View } from '../../store/view.ts'
import { isProduction } from '../production.ts'
import { findMissingTool } from '../volumes/targets.ts'

/** Returns one text for each program, which names the first host without it. */
export function listLacks(view: View): readonly string[] {
  const nodes = [...view.nodes.list()].filter(({ description }) => description?.volumeSupport)
  const tools = isProduction(view) ? (['mirrors', 'restic'] as const) : (['restic'] as const)
  return tools.flatMap((tool) => {
    const [first, ...others] = nodes.flatMap((node) => findMissingTool(node, [tool]) ?? [])
    if (first === undefined) return []
    const cost = tool === 'mirrors' ? 'mirrors and checkpoints' : 'backups'
    const place = others.length === 0 ? 'a host' : `${others.length + 1} hosts`
    return `volumes on ${place} can have no ${cost}, because ${first}`
  })
}
