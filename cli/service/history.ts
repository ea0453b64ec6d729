/** `tsswarm service history` and `tsswarm stack history`, which list revisions. */
import type { RevisionJson } from '../../rules/api/stacks.ts'
import type { CommandSpec } from '../command.ts'
import { FORMAT_FLAG, NO_TRUNC_FLAG, printListing } from '../text/list.ts'

export function newHistoryCommand(kind: 'service' | 'stack', example: string): CommandSpec {
  return {
    name: 'history',
    summary: `List the revisions of a ${kind}`,
    args: `<${kind}>`,
    flags: [
      FORMAT_FLAG,
      NO_TRUNC_FLAG,
      { flags: '-q, --quiet', help: 'Only display revision numbers' },
    ],
    examples: [`tsswarm ${kind} history ${example}`],
    run: async ({ args: [name = ''], flags, world, client }) => {
      const revisions =
        kind === 'stack'
          ? await client.ask('GET /stacks/:name/history', { name })
          : await client.ask('GET /services/:id/history', { id: name })
      if (revisions.length === 0)
        world.warn(
          `note: only "tsswarm stack deploy" stores revisions of a stack: see "tsswarm service history"`,
        )
      printListing(world, flags, {
        rows: revisions.map((each) => ({
          Revision: String(each.Revision),
          CreatedAt: (each.CreatedAt ?? '').replace(/\.\d+Z$/, 'Z'),
          Author: each.Author || '-',
          Result: `${each.Result}${each.RollbackTarget ? ' (rollback target)' : ''}`,
          Changes: [...describeFailure(each), ...each.Changes].join('; '),
        })),
        headings: {
          Revision: 'REVISION',
          CreatedAt: 'CREATED',
          Author: 'AUTHOR',
          Result: 'RESULT',
          Changes: 'CHANGES',
        },
        columns: [
          { cell: '{{.Revision}}', weight: 6 },
          { cell: '{{.CreatedAt}}', weight: 2 },
          { cell: '{{.Author}}', weight: 1 },
          { cell: '{{.Result}}', weight: 5 },
          { cell: '{{.Changes}}', weight: 4, widthMin: 16 },
        ],
        quiet: '{{.Revision}}',
        raw: {
          revision: 'Revision',
          created_at: 'CreatedAt',
          author: 'Author',
          result: 'Result',
          changes: 'Changes',
        },
        configKey: 'revisionsFormat',
        objects: revisions,
      })
    },
  }
}

function describeFailure({ Verification }: RevisionJson): readonly string[] {
  if (Verification?.State !== 'failed') return []
  const { Change, Reason, Notes } = Verification
  return [Change ? `the ${Change} has failed: ${Reason}` : Reason, ...Notes]
}
