/** Shows the managers' list of problems (docs/doctor.md): all of it, or the part about one object. */
import { useState } from 'preact/hooks'
import { cluster, problems } from '../data/cluster.js'
import { doctor, findings } from '../data/doctor.js'
import { html } from '../html.js'
import { pathOf } from '../model/cluster-state.js'
import { plural } from '../model/format.js'
import { href } from '../router.js'
import { Ago } from '../widgets/basics.js'
import { Icon } from '../widgets/icon.js'

/** @import { ProblemRow } from '../../rules/api/overview.ts' */
/** @import { ProblemText } from '../../rules/api/problems.ts' */

const PROBLEMS_SHOWN = 5
/** The screens for the problems that are about no single object. @type {Record<string, string[]>} */
const SCREENS = {
  routes: ['routes'],
  volumes: ['volumes'],
  subnets: ['resources', 'networks'],
  backups: ['events'],
}

export function Problems() {
  const [isOpen, setOpen] = useState(false)
  const all = problems.value
  if (all.length === 0)
    return html`<p class="card calm running" role="status">
      <span class="mark"><${Icon} name="running" /></span>
      No problems.${doctor.value.hasRun && listUnlisted().length === 0 && ' All doctor checks have passed.'}
      <${Unprotected} />
    </p><${Unlisted} />`
  return html`
    <section class="card problems" aria-label="Problems">
      <ul>${(isOpen ? all : all.slice(0, PROBLEMS_SHOWN)).map((problem) => html`<${Entry} key=${problem.Key} problem=${problem} />`)}</ul>
      ${
        all.length > PROBLEMS_SHOWN &&
        html`<button class="more" onClick=${() => setOpen(!isOpen)}>
          ${isOpen ? 'Show fewer' : `Show all ${all.length} problems`}
        </button>`
      }
    </section><${Unlisted} />`
}

/** A swarm without problems can still lose a volume with its home. */
function Unprotected() {
  const { length } = [...(cluster.value?.volumes.values() ?? [])].filter(
    ({ Outlook }) => Outlook?.Protection === 'none',
  )
  if (length === 0) return undefined
  return html`<a href=${href('volumes')}>But ${plural(length, 'volume')} ${length === 1 ? 'has' : 'have'} no second copy or safe backup.</a>`
}

/** Returns the problems that pass the test, including consequences. @param {(problem: ProblemText) => boolean} test */
export function listProblems(test) {
  return problems.value.flatMap((problem) => [problem, ...problem.Consequences]).filter(test)
}

/** @param {{ problems: ProblemText[] }} props */
export function ProblemBoxes({ problems }) {
  return problems.map(
    (problem) =>
      html`<p class="box ${toneOf(problem)}"><strong>${problem.Title}</strong>${problem.Cause && `: ${problem.Cause}`}${problem.Fix && html`<br /><span class="muted">${problem.Fix}</span>`}</p>`,
  )
}

/** @param {{ problem: ProblemRow }} props */
function Entry({ problem }) {
  const { Since, Consequences } = problem
  const tone = toneOf(problem)
  return html`
    <li class=${tone}>
      <span class="mark"><${Icon} name=${tone} /></span>
      <div class="problem-text">
        <${Text} problem=${problem} />
        ${
          Consequences.length > 0 &&
          html`<details><summary>${plural(Consequences.length, 'consequence')}</summary>
            ${Consequences.map((each) => html`<div><${Text} problem=${each} /></div>`)}
          </details>`
        }
      </div>
      <${Ago} ms=${Since} />
    </li>`
}

/** @param {{ problem: ProblemText }} props */
function Text({ problem }) {
  const { Title, Cause, Fix } = problem
  // A full digest would push the rest of the title out of sight.
  const title = Title.replace(/(@sha256:\w{12})\w+/, '$1')
  return html`<a href=${href(...findPath(problem))}>${title}</a>${Cause && html`<p>${Cause}</p>`}${Fix && html`<p class="fix">${Fix}</p>`}`
}

/** Shows what only the tests of "Run doctor" have found. */
function Unlisted() {
  const rows = listUnlisted()
  if (rows.length === 0) return undefined
  return html`<section class="card problems" aria-label="Doctor's findings"><ul>
    ${rows.map(({ Node, Result, Message, Advice }) => {
      const tone = Result === 'problem' ? 'failed' : 'waiting'
      const name = cluster.value?.nodes.get(Node)?.Name
      return html`<li class=${tone}>
        <span class="mark"><${Icon} name=${tone} /></span>
        <div class="problem-text"><a href=${href('nodes', Node)}>Doctor on ${name}: ${Message}</a><p class="fix">${Advice}</p></div>
      </li>`
    })}
  </ul></section>`
}

/** The list already has, or soon gets, the findings that have a key, and the kernel's warnings. */
function listUnlisted() {
  return findings.value.filter(
    ({ Check, Result, Key, Follows }) =>
      (Result === 'problem' || Result === 'warning') && !Key && !Follows && Check !== 'kernel',
  )
}

/** @param {ProblemText} problem */
function toneOf({ Severity }) {
  return Severity === 'problem' ? 'failed' : 'waiting'
}

/** @param {ProblemText} problem @returns {string[]} */
function findPath({ Check, Subject: { Kind, ID, Name } }) {
  const service = cluster.value?.services.get(ID)
  if (Kind === 'service' && service) return pathOf(service)
  if (Kind === 'node') return ['nodes', ID]
  if (Kind === 'volume' || Kind === 'stack') return [`${Kind}s`, Name]
  return SCREENS[Check] ?? ['nodes']
}
