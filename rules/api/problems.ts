/** Declares the operations behind `tsswarm doctor` (docs/doctor.md). */
import type { Operations } from './operation.ts'
import { about, choice, either, type Infer, integer, list, object, text, time } from './schema.ts'

const PROBLEM = {
  Key: about(text, 'stays the same for as long as the problem lasts'),
  Check: about(text, 'the area, such as disk or services'),
  Severity: choice('problem', 'warning'),
  Subject: object({ Kind: text, ID: text, Name: text }),
  Title: text,
  Cause: text,
  Fix: text,
}

export type ProblemText = Infer<typeof ProblemText>
const ProblemText = object(PROBLEM)

export type ProblemJson = Infer<typeof ProblemJson>
const ProblemJson = object({
  ...PROBLEM,
  Rank: about(integer, 'the position in the list, from 0'),
  Since: about(time, 'when this manager first saw the problem'),
  Consequences: list(ProblemText),
})

export type FindingJson = Infer<typeof FindingJson>
const FindingJson = object(
  {
    Check: about(text, 'the subject of the check'),
    Result: choice('ok', 'warning', 'problem', 'unknown'),
    Message: text,
    Advice: about(text, 'what to do; empty if all is well'),
  },
  {
    CauseID: about(text, 'the node whose failure, if there is one, explains the finding'),
    Key: about(text, 'the key in the list of problems'),
    Follows: about(text, 'the key of the problem that explains the finding'),
    Rank: about(integer, 'causes have a lower rank than their effects'),
  },
)

export type ExaminedJson = Infer<typeof ExaminedJson>
const ExaminedJson = object({ ID: text, Name: text, Role: choice('manager', 'worker', 'none') })

export const PROBLEMS = {
  'GET /problems': {
    id: 'listProblems',
    permission: 'authenticated',
    summary: 'The problems of the objects that the caller may read, causes first. Needs no leader.',
    reply: list(ProblemJson),
    refusals: { 503: 'the node is not a manager' },
  },
  'POST /examine': {
    id: 'examine',
    permission: 'node:read',
    summary: 'Examines all nodes of the swarm, or only this one if it is not a manager',
    lines: either(
      object({ Nodes: list(ExaminedJson) }),
      object({ ID: about(text, 'of the node'), Findings: list(FindingJson) }),
    ),
  },
} as const satisfies Operations
