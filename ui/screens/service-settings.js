/** Lists the settings of a service: first those that differ from the defaults, then the others. */
import { useState } from 'preact/hooks'
import { readService } from '../data/services.js'
import { html } from '../html.js'
import { formatSetting, listSettings } from '../model/settings.js'
import { Command, ErrorBox, Loading } from '../widgets/basics.js'
import { Section } from '../widgets/details.js'
import { Checkbox } from '../widgets/fields.js'
import { useLoaded } from '../widgets/loading.js'

/** @import { TabProps } from './service.js' */

/** @param {TabProps} props */
export function SettingsTab({ state, service }) {
  const [showsValues, setShowsValues] = useState(false)
  const { value, error } = useLoaded(
    () => Promise.all([readService(service.ID), readService(service.ID, '?insertDefaults=1')]),
    [service.Updated],
  )
  if (value === undefined)
    return error ? html`<${ErrorBox} error=${error} />` : html`<${Loading} />`
  const own = new Map(listSettings(value[0].Spec).filter(([, setting]) => setting))
  const defaults = listSettings(value[1].Spec).filter(([path]) => !own.has(path))
  /** @type {(path: string, setting: unknown) => string} */
  const format = (path, setting) => {
    // Environment variable values are hidden by default, because they often contain passwords and
    // other people may see the screen.
    if (path.endsWith('.Env') && Array.isArray(setting) && !showsValues)
      return setting.map((entry) => `${String(entry).split('=')[0]}=••••••`).join('\n')
    const text = formatSetting(path, setting)
    if (!path.endsWith('Networks')) return text
    return text.replace(/(?<=Target=)\w+/g, (id) => state.networks.get(id)?.Name ?? id)
  }
  /** @param {[string, unknown][]} settings */
  const show = (settings) => html`
    <dl class="card settings">
      ${settings.map(([path, setting]) => html`<div><dt>${path.replace(/^TaskTemplate\.(?:ContainerSpec\.)?/, '')}</dt><dd>${format(path, setting)}</dd></div>`)}
    </dl>`
  return html`
    <${Section} title="Set for this service" tools=${html`<${Checkbox} label="Show the values of variables" isOn=${showsValues} onValue=${setShowsValues} />`}>
      ${show([...own])}
    <//>
    <${Section} title="Defaults">${show(defaults)}<//>
    <${Command} words=${['service', 'inspect', '--pretty', service.Name]} />`
}
