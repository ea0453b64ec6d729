/**
 * Lists the test files that CI runs in turns, because it has 50 minutes. Each has its time in
 * seconds on two busy cores, as `npm run test:all` records it in `.cache/test`.
 */
import { divide, type Share } from './shares.ts'

/** Two of these files run at once. */
const SECONDS = {
  autoscaling: 60,
  certificates: 190,
  charts: 130,
  'cloud-init': 50,
  colleague: 50,
  'compose-comparison': 120,
  contexts: 20,
  database: 430,
  'database-guide': 230,
  'deploy-from-ci': 90,
  doctor: 250,
  'engine-comparison': 70,
  'failed-deployments': 440,
  'failing-sites': 330,
  'first-deployment': 130,
  folders: 190,
  'follow-tag': 80,
  forward: 120,
  'front-door': 60,
  git: 70,
  'going-back': 150,
  'going-back-guides': 460,
  health: 70,
  'image-exchange': 90,
  install: 190,
  keeper: 80,
  'kept-logs': 60,
  kill: 90,
  machine: 340,
  'machine-reboot': 100,
  migrate: 250,
  mirrors: 310,
  'network-plugins': 110,
  networks: 160,
  package: 20,
  'package-updates': 60,
  'preview-checkpoints': 30,
  previews: 150,
  quickstart: 170,
  rebuild: 40,
  'registry-logins': 50,
  rehearse: 100,
  'released-backup': 430,
  'renumbered-lan': 50,
  restic: 320,
  restore: 300,
  'run-options': 40,
  'shared-network': 110,
  shares: 140,
  shield: 20,
  'sign-in': 80,
  standalone: 90,
  'stored-faults': 100,
  succession: 260,
  'task-addresses': 50,
  'timeline-page': 170,
  transcripts: 180,
  upgrade: 70,
  'volume-checkpoints': 80,
  'volume-damage': 90,
  'volume-inodes': 50,
  'volume-plugins': 70,
  'volume-room': 40,
  'volume-transfers': 90,
}
/** These files run without other load, so they take the place of two. */
const ALONE_SECONDS = {
  'logins-guide': 110,
  'no-gap': 80,
  'released-upgrade': 450,
  'silent-node': 60,
  'upgrade-guide': 340,
  // Another test's mount namespace would keep a volume mounted, and so spoil a switch of sides.
  'volume-mirrors': 120,
}
const SIMULATED_SECONDS = { 'careless/planted': 230, machine: 110, 'solo/solo': 170 }
/** A share adds about eight minutes to a run, on each of the two cores. */
const SHARE_SECONDS_MAX = 2 * 8 * 60

const COSTS: ReadonlyMap<string, number> = new Map([
  ...Object.entries(SECONDS).map(([name, seconds]) => [pathOf(name), seconds] as const),
  ...Object.entries(ALONE_SECONDS).map(([name, seconds]) => [pathOf(name), 2 * seconds] as const),
  ...Object.entries(SIMULATED_SECONDS).map(
    ([name, seconds]) => [`test/sim/${name}.test.ts`, seconds] as const,
  ),
])

/** The longest file comes first. */
export const LONG_FILES: readonly string[] = [...COSTS]
  .sort(([, a], [, b]) => b - a)
  .map(([path]) => path)
export const LONG_ALONE_FILES: readonly string[] = Object.keys(ALONE_SECONDS).map(pathOf)

/** Divides the long files and these seeds into the shares of CI. */
export function listShares(seeds: readonly number[]): readonly Share[] {
  return divide(COSTS, seeds, SHARE_SECONDS_MAX)
}

function pathOf(name: string): string {
  return `test/e2e/${name}.test.ts`
}
