/** Declares what the history of a stack says about the verification of a deployment. */
import { about, choice, flag, type Infer, integer, list, object, text, texts } from './schema.ts'

export type VerificationJson = Infer<typeof VerificationJson>
export const VerificationJson = object(
  {
    State: about(
      choice('open', 'held', 'passed', 'failed', 'replaced'),
      '`held` waits for a user, and `replaced` means that another change came first',
    ),
    Reason: about(text, 'what the managers wait for, or why the deployment has failed'),
    Obstacle: about(text, 'why the managers do not roll a failure back; empty if they do'),
    Tasks: about(list(object({ ID: text, Service: text })), 'their logs may explain the failure'),
    Notes: about(texts, 'what the rollback has not undone'),
  },
  {
    RestoredRevision: about(integer, 'the revision to which the managers have rolled back'),
    HasRouteErrors: about(flag, 'present while the verification is open and a route has errors'),
  },
)
