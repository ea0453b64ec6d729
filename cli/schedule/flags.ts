/** The flags for a job's schedule, and their conversion to its spec. The managers check the values. */

import { type Json, setAt } from '../../lib/json/json.ts'
import { extensionPath, extensionsOf } from '../../rules/docker/extensions.ts'
import type { FlagSpec, Flags } from '../command.ts'
import { parseChoice, parseDuration } from '../text/units.ts'
import { usageError } from '../usage-error.ts'

export const SCHEDULE_FLAGS: readonly FlagSpec[] = [
  {
    flags: '--schedule <CRON>',
    help: "Run as a job at these times, such as '0 3 * * *' or @hourly",
  },
  {
    flags: '--timezone <ZONE>',
    help: 'Time zone of the schedule, such as Europe/Berlin (default UTC)',
  },
  {
    flags: '--schedule-overlap <RULE>',
    help: 'If a run is due while another goes on: skip, replace or allow (default skip)',
  },
  {
    flags: '--schedule-deadline <DURATION>',
    help: 'Leave out a run that would begin more than this late (0: no limit)',
  },
  { flags: '--schedule-timeout <DURATION>', help: 'Stop a run after this long (0: no limit)' },
]

const SETTINGS: readonly (readonly [
  string,
  readonly string[],
  (text: string, flag: string) => Json,
])[] = [
  ['timezone', extensionPath('Schedule', 'Timezone'), (text) => text],
  [
    'schedule-overlap',
    extensionPath('Schedule', 'Overlap'),
    (text, flag) => parseChoice(text, flag, ['skip', 'replace', 'allow']),
  ],
  ['schedule-deadline', extensionPath('Schedule', 'Deadline'), parseDuration],
  ['schedule-timeout', extensionPath('Schedule', 'Timeout'), parseDuration],
]

export function applySchedule(before: Json, flags: Flags): Json {
  const cron = flags.text('schedule')
  if (cron === '')
    throw usageError(
      "--schedule needs times, such as '0 3 * * *': to stop the runs, use 'tsswarm service pause'",
    )
  let spec = cron === undefined ? before : setAt(before, extensionPath('Schedule', 'Cron'), cron)
  for (const [flag, path, parse] of SETTINGS) {
    const text = flags.text(flag)
    if (text === undefined) continue
    if (extensionsOf<'spec'>(spec).Schedule === undefined)
      throw usageError(`--${flag} needs --schedule`)
    spec = setAt(spec, path, parse(text, flag))
  }
  return spec
}
