/**
 * Decides what `tsswarm upgrade` without an archive builds, and keeps an old command from taking the
 * nodes back to its own version.
 */
import { type Json, textAt } from '../../lib/json/json.ts'
import { findArchitecture, type Problem } from '../machine/checks.ts'
import { nameOfNode } from '../machine/removal-checks.ts'
import { ARCHITECTURES, type Architecture } from '../release/archive.ts'
import { withoutBuild } from '../release/program-files.ts'
import { type Examined, type Plan, versionOf } from './plan.ts'

type Host = Pick<Examined, 'node'> & { readonly state: Pick<Examined['state'], 'clusterVersion'> }

/** Returns at least one processor, because the archive tells the version. */
export function listArchitectures(nodes: readonly Json[]): readonly Architecture[] {
  const found = nodes.map((node) =>
    findArchitecture({ processor: textAt(node, 'Description', 'Platform', 'Architecture') }),
  )
  const needed = ARCHITECTURES.filter((each) => found.includes(each))
  return needed.length > 0 ? needed : ['x64']
}

export function judgeDowngrade(hosts: readonly Host[], plan: Plan): readonly Problem[] {
  return hosts
    .filter((host) => compareToTarget(host, plan) > 0)
    .map(({ node }) => ({
      host: nameOfNode(node),
      cause: `it runs ${versionOf(node)}, which is newer than this command's ${plan.target.version}`,
      fix: 'install a newer tsswarm on this computer. To go back, name the archive of the older release',
    }))
}

/** Two builds of one version have no order, so only the user knows which is newer. */
export function listBuildWarnings(hosts: readonly Host[], plan: Plan): readonly string[] {
  const { version } = plan.target
  const others = hosts
    .filter((host) => compareToTarget(host, plan) === 0)
    .map(({ node }) => versionOf(node))
    .filter((each) => each !== version)
  return [...new Set(others)].map(
    (other) =>
      `WARNING: ${version} replaces ${other}, and it is unknown which of these builds is newer`,
  )
}

function compareToTarget({ node, state }: Host, { target }: Plan): number {
  const own = rankOf(versionOf(node), state.clusterVersion)
  const differences = rankOf(target.version, target.clusterVersion).map(
    (number, at) => (own[at] ?? 0) - number,
  )
  return differences.find(Boolean) ?? 0
}

/** A version such as `29.1.0-rc.1` comes before `29.1.0`. */
function rankOf(version: string, clusterVersion: number): readonly number[] {
  const [numbers = '', candidate] = withoutBuild(version).split('-')
  const [major = 0, minor = 0, patch = 0] = numbers.split('.').map(Number)
  return [major, minor, patch, Number(candidate === undefined), clusterVersion]
}
