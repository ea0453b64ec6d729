/**
 * Lists the functions that find problems. A feature writes its function in a file of this folder, and
 * adds it here. What it needs from the feature's own code belongs in `manager/model`.
 */

import { isolate } from '../store/runner.ts'
import { findAutoscalingProblems } from './autoscaling.ts'
import { findBackupProblems } from './backups.ts'
import { findBranchProblems } from './branches.ts'
import type { Facts, FindProblems } from './facts.ts'
import { findFaultProblems } from './faults.ts'
import { findFollowedTagProblems } from './followed-tags.ts'
import { findImageProblems, findStrayBuilds } from './images.ts'
import { findLoginProblems } from './logins.ts'
import { findManagerProblems } from './managers.ts'
import { findNameServerProblems } from './name-servers.ts'
import { findNetworkProblems } from './networks.ts'
import { findNodeProblems } from './nodes.ts'
import { findNotificationProblems } from './notifications.ts'
import { findOverlayProblems } from './overlay.ts'
import { findMirrorPortProblems, findPortProblems, findUnansweredProblems } from './ports.ts'
import type { Problem } from './problem.ts'
import { findDeploymentProblems } from './routing/deployments.ts'
import { findFloatingProblems } from './routing/floating.ts'
import { findScheduleProblems } from './scheduled-jobs.ts'
import { findServiceProblems } from './services.ts'
import { findPreviewProblems, findVariableProblems } from './stack-settings.ts'
import { findPausedTokens, findQuotaProblems } from './tokens.ts'

const SOURCES: readonly FindProblems[] = [
  // `CHECKS` orders the list. If two problems have the same key, the one from further up counts.
  findFaultProblems,
  findLoginProblems,
  findAutoscalingProblems,
  findNodeProblems,
  findManagerProblems,
  findOverlayProblems,
  findNameServerProblems,
  findPortProblems,
  findMirrorPortProblems,
  findServiceProblems,
  findUnansweredProblems,
  findDeploymentProblems,
  findVariableProblems,
  findPreviewProblems,
  findImageProblems,
  findStrayBuilds,
  findBackupProblems,
  findQuotaProblems,
  findPausedTokens,
  findNetworkProblems,
  findFloatingProblems,
  findNotificationProblems,
  findBranchProblems,
  findFollowedTagProblems,
  findScheduleProblems,
]

/** Returns all problems that the facts show, however briefly they have existed. */
export function findProblems(facts: Facts): readonly Problem[] {
  return SOURCES.flatMap((find) => isolate('checks', find.name, () => find(facts)) ?? [])
}
