/** Prints the stacks that follow a branch, and the commits of one of them. */

import type { BranchJson, CommitJson } from '../../rules/api/following.ts'
import { shortCommit } from '../../rules/git-settings.ts'
import { exportFollowing } from '../../rules/stack/map-following.ts'
import type { Invocation } from '../command.ts'
import { formatLines, type Line } from '../pretty/lines.ts'
import { printListing } from '../text/list.ts'
import { formatSource, getBranch } from './branches.ts'

export async function listBranches({ args, flags, world, client }: Invocation): Promise<void> {
  const branches =
    args.length === 0
      ? await client.ask('GET /branches', {})
      : await Promise.all(args.map((stack) => getBranch(client, stack)))
  const cut = flags.has('no-trunc') ? (commit: string) => commit : shortCommit
  printListing(world, flags, {
    rows: branches.map((branch) => ({
      Name: branch.Stack,
      Source: formatSource(branch),
      Version: cut(branch.Deployed) || '-',
      State: branch.State,
      Owner: branch.Owner,
      Message: branch.Message,
    })),
    columns: [
      { cell: '{{.Name}}', weight: 6, widthMin: 16, cut: 'middle' },
      { cell: '{{.Source}}', heading: 'FOLLOWS', weight: 3, widthMin: 16, cut: 'middle' },
      { cell: '{{.Version}}', weight: 2 },
      { cell: '{{.State}}', weight: 5 },
      { cell: '{{.Owner}}', weight: 1 },
      { cell: '{{.Message}}', weight: 4, widthMin: 16 },
    ],
    quiet: '{{.Name}}',
    configKey: 'followingsFormat',
    objects: branches,
  })
}

export function printCommits({ flags, world }: Invocation, branch: BranchJson): void {
  const commits = branch.Commits
  if (flags.has('json')) world.print(JSON.stringify(branch))
  else if (flags.has('quiet')) for (const run of commits) world.print(run.Commit)
  else world.print(formatDetails(branch, commits))
}

function formatDetails(branch: BranchJson, commits: readonly CommitJson[]): string {
  const settings = Object.entries(exportFollowing(branch.Settings) ?? {})
  const lines: readonly Line[] = [
    ['Stack', branch.Stack],
    ['State', [branch.State, branch.Message].filter(Boolean).join(': ')],
    ['Owner', branch.Owner],
    [
      'Settings',
      settings.map(([key, value]) => [
        key,
        typeof value === 'string' ? value : JSON.stringify(value),
      ]),
    ],
    ['Commits', commits.map((run) => [shortCommit(run.Commit), describeRun(run)])],
  ]
  const log = (commits[0]?.Log ?? '').trimEnd()
  const output = log && `\nOutput of ${shortCommit(commits[0]?.Commit ?? '')}:\n${log}`
  return formatLines(lines) + output
}

function describeRun(run: CommitJson): readonly Line[] {
  const revision = run.Revision
  return [
    ['Subject', run.Subject],
    ['Started', run.StartedAt.replace(/\.\d+Z$/, 'Z')],
    ['Result', `${run.State}${revision === 0 ? '' : ` (revision ${revision})`}`],
    ['Cause', run.Error],
  ]
}
