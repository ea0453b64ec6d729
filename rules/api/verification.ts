/** Declares what a history says about the managers' verdict on a change. */
import { about, choice, flag, type Infer, integer, list, object, text, texts } from './schema.ts'

const State = about(
  choice('open', 'held', 'passed', 'failed', 'replaced'),
  '`held` waits for a user, and `replaced` means that another change came first',
)
const Reason = about(text, 'what the managers wait for, or why the change has failed')

export type VerificationJson = Infer<typeof VerificationJson>
export const VerificationJson = object(
  {
    State,
    Reason,
    Obstacle: about(text, 'why the managers do not roll a failure back; empty if they do'),
    Tasks: about(list(object({ ID: text, Service: text })), 'their logs may explain the failure'),
    Notes: about(texts, 'what the rollback has not undone, or the nodes that lack a new guard'),
  },
  {
    RestoredRevision: about(integer, 'the revision to which the managers have rolled back'),
    CanGoBack: about(
      flag,
      'present if a failed change stays, and there is a revision to go back to',
    ),
    Change: about(choice('rollback', 'restore'), 'absent for a deployment'),
    Rollback: about(object({ State, Reason }), "the verdict on the managers' rollback"),
    RemovesStack: about(
      flag,
      'present if the failure of an atomic deployment removes the new stack',
    ),
    HasRouteErrors: about(flag, 'present while the verification is open and a route has errors'),
  },
)
