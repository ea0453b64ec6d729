/** Components for the detail screens of objects: tabs, name-value lists, labels and links. */
import { html } from '../html.js'
import { nameOfNode, pathOf } from '../model/cluster-state.js'
import { href } from '../router.js'

/** @import { ComponentChildren } from 'preact' */
/** @import { ClusterState, Service } from '../model/cluster-state.js' */

/**
 * Shows a bar of tabs. Each tab is a pair: the last segment of its URL path, and its title.
 * @param {{ path: string[], current: string, tabs: (readonly [string, string] | false)[] }} props
 */
export function Tabs({ path, current, tabs }) {
  return html`
    <nav class="tabs" aria-label="Tabs">
      ${tabs.map((tab) => tab && html`<a href=${href(...path, tab[0])} aria-current=${tab[0] === current ? 'page' : undefined}>${tab[1]}</a>`)}
    </nav>`
}

/** @param {{ title: string, tools?: ComponentChildren, children: ComponentChildren }} props */
export function Section({ title, tools, children }) {
  return html`
    <section class="section" aria-label=${title}>
      <div class="toolbar"><h2>${title}</h2>${tools && html`<span class="row end">${tools}</span>`}</div>
      ${children}
    </section>`
}

/**
 * Shows a list of name-value pairs, omitting empty values.
 * @param {{ facts: [string, unknown][] }} props
 */
export function Facts({ facts }) {
  const known = facts.filter(([, value]) => (Array.isArray(value) ? value.length > 0 : value))
  return html`<dl class="card facts">${known.map(([name, value]) => html`<div><dt>${name}</dt><dd>${value}</dd></div>`)}</dl>`
}

/** @param {Readonly<Record<string, string>>} labels */
export function labelTags(labels) {
  return Object.entries(labels).map(
    ([key, value]) => html`<code class="tag">${value === '' ? key : `${key}=${value}`}</code>`,
  )
}

/** @param {Service} service */
export function serviceLink(service) {
  return html`<a href=${href(...pathOf(service))}>${service.Name}</a>`
}

/** @param {ClusterState} state @param {string} id */
export function nodeLink(state, id) {
  const name = nameOfNode(state, id)
  return state.nodes.has(id) ? html`<a href=${href('nodes', id)}>${name}</a>` : name
}

/**
 * Shows a service's published ports. Each TCP port links to a node where it is open.
 * @param {ClusterState} state
 * @param {Service} service
 */
export function portLinks(state, { ID, Ports }) {
  return Ports.map(({ Published, Target, Protocol, Mode, Private }) => {
    if (Private !== undefined) {
      const open = Private.OpenOn.length === 0 ? '' : `, but open on ${Private.OpenOn.join(', ')}`
      return html`${portLink({ Published, Target, Protocol })}<span class="tag" title="Closed on public addresses and to clients from the internet. --public-ports opens it.">private${open}</span>`
    }
    const nodeId =
      Mode === 'host'
        ? [...state.tasks.values()].find((task) => task.Service === ID && task.State === 'running')
            ?.Node
        : state.manager
    return portLink({ Published, Target, Protocol }, state.nodes.get(nodeId ?? '')?.Address)
  })
}

/** @param {{ Published: number, Target: number, Protocol: string }} port @param {string} [address] */
export function portLink({ Published, Target, Protocol }, address) {
  const text = `${Published || '*'} → ${Target}${Protocol === 'tcp' ? '' : `/${Protocol}`}`
  if (Protocol !== 'tcp' || Published === 0 || !address)
    return html`<code class="tag">${text}</code>`
  const host = address.includes(':') ? `[${address}]` : address
  const url = `${Target === 443 ? 'https' : 'http'}://${host}:${Published}/`
  return html`<a class="tag number" href=${url} target="_blank" rel="noreferrer">${text}</a>`
}
