/** Tests the events of a preview. */
import { expect, test } from 'vitest'
import { emptyPreview, emptyStackSettings, type Preview } from '../../proto/gen/stack-settings.ts'
import { listSettingsEvents } from './settings-events.ts'

type Part = Partial<Preview> | undefined

test.each<[Part, Part, readonly string[]]>([
  [undefined, {}, ['expiry']],
  [{}, { untilMs: 1 }, ['expiry']],
  [{}, { volumes: ['a'] }, []],
  [{}, undefined, ['keep']],
  [{}, { end: 'expired' }, ['expire']],
  [{ end: 'expired', volumes: ['a'] }, { end: 'expired' }, []],
  [{ end: 'requested' }, undefined, ['remove']],
])('a preview that changes from %o to %o has the events %o', (was, is, actions) => {
  const toSettings = (part: Part) => ({
    ...emptyStackSettings,
    preview: part && { ...emptyPreview, ...part },
  })

  expect(listSettingsEvents(toSettings(was), toSettings(is)).map(({ action }) => action)).toEqual(
    actions,
  )
})
