/**
 * Lists the checkers whose only input is the sequence of committed changes. They check the rules
 * for tasks, services and placement.
 */

import { AutoscaleChecker } from './autoscaling.ts'
import { BudgetChecker } from './budgets.ts'
import { CanaryChecker } from './canaries.ts'
import { DelayChecker } from './delays.ts'
import { ReplacedChecker } from './dependencies.ts'
import { DisconnectChecker } from './disconnect.ts'
import { GenericChecker } from './generic.ts'
import { HomeChecker } from './homes.ts'
import { JobChecker } from './jobs.ts'
import { NeighbourChecker } from './neighbours.ts'
import { AddressChecker } from './networks.ts'
import { PlaceChecker } from './places.ts'
import { ProblemChecker } from './problems.ts'
import { ScheduleChecker } from './schedules.ts'
import { SlotChecker } from './slots.ts'
import { StackChecker } from './stacks.ts'
import type { StepChecker } from './step.ts'
import { TagChecker } from './tags.ts'
import { UpdateChecker } from './updates.ts'

/** Returns fresh checkers, in the order that they run on each change. */
export function newRules(): readonly StepChecker[] {
  return [
    new PlaceChecker(),
    new SlotChecker(),
    new BudgetChecker(),
    new DelayChecker(),
    new GenericChecker(),
    new NeighbourChecker(),
    new JobChecker(),
    new ScheduleChecker(),
    new DisconnectChecker(),
    new UpdateChecker(),
    new CanaryChecker(),
    new AutoscaleChecker(),
    new TagChecker(),
    new ReplacedChecker(),
    new AddressChecker(),
    new StackChecker(),
    new HomeChecker(),
    new ProblemChecker(),
  ]
}
