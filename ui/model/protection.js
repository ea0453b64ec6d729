/** Orders and sums up the table of what a lost host would cost (docs/protection.md). */
import { plural } from './format.js'

/** @import { ServiceProtectionJson, WeaknessJson } from '../../rules/api/protection.ts' */

const WORST_FIRST = ['no', 'unknown', 'pending', 'yes', 'idle']

/** @param {readonly ServiceProtectionJson[]} services */
export function sortWorstFirst(services) {
  /** @param {ServiceProtectionJson} service */
  const rank = ({ Survives, Loses }) => (Loses === 'all' ? -1 : WORST_FIRST.indexOf(Survives))
  return services.toSorted((a, b) => rank(a) - rank(b))
}

/** Groups the weaknesses that one command removes. @param {readonly WeaknessJson[]} weaknesses */
export function groupWeaknesses(weaknesses) {
  return [...Map.groupBy(weaknesses, ({ Command, Message }) => Command || Message)].map(
    ([key, group]) => ({
      key,
      command: group[0]?.Command ?? '',
      messages: group.map(({ Message }) => Message),
      changes: [...new Set(group.flatMap(({ Compose }) => Compose ?? []))],
      isSerious: group.some(({ IsSerious }) => IsSerious),
    }),
  )
}

/** A service without tasks has nothing to lose, and is not counted. @param {readonly ServiceProtectionJson[]} services */
export function summarizeSurvival(services) {
  const { length } = services.filter(({ Survives }) => Survives !== 'idle')
  const count = services.filter(({ Survives }) => Survives === 'yes').length
  return length === 0 ? '' : `${count} of ${plural(length, 'service')} would survive a lost host.`
}
