/** Shows the Git branch that a stack follows, its last commits, and the buttons that steer it. */
import { call } from '../data/api.js'
import { may } from '../data/caller.js'
import { html } from '../html.js'
import { STACK_LABEL } from '../model/cluster-state.js'
import { findBranchFault } from '../model/stacks.js'
import { Badge, showAge } from '../widgets/basics.js'
import { Facts, Section } from '../widgets/details.js'
import { ActionDialog, DialogButton } from '../widgets/dialog.js'
import { table } from '../widgets/table.js'
import { RepositoryDialog } from './stack-git.js'

/** @import { ClusterState } from '../model/cluster-state.js' */
/** @typedef {import('../../rules/api/following.ts').BranchJson} Branch */

const COMMITS_SHOWN = 5
/** @type {Readonly<Record<string, string>>} */
const TONES = {
  following: 'running',
  deployed: 'running',
  building: 'waiting',
  deploying: 'waiting',
  paused: 'waiting',
  replaced: 'stopped',
  reverted: 'stopped',
}
const ACTIONS = {
  check: { label: 'Check now', words: ['run'], text: 'A new commit will be deployed.' },
  pause: { label: 'Pause', words: ['pause'], text: 'No new commits will be deployed.' },
  resume: {
    label: 'Resume',
    words: ['resume'],
    text: 'New commits will be deployed with your rights.',
  },
  retry: {
    label: 'Try again',
    words: ['resume', '--retry'],
    text: 'The commit that failed will be deployed again, with your rights.',
  },
}

/** @param {{ state: ClusterState, branch: Branch, reload: () => void }} props */
export function StackBranch({ state, branch, reload }) {
  const { Stack: stack, Settings, State, Message, Owner, Head, Failed, Commits } = branch
  // The stack's screen shows a fault at its top.
  const hasFault = findBranchFault(branch) !== ''
  const offered = [
    State === 'paused' || State === 'denied' ? 'resume' : 'check',
    ...(Failed.includes(Head) ? ['retry'] : []),
    ...(State === 'paused' ? [] : ['pause']),
  ]
  const buttons = Object.entries(ACTIONS)
    .filter(([path]) => offered.includes(path))
    .map(
      ([path, action]) =>
        html`<${DialogButton} key=${path} label=${action.label} dialog=${BranchDialog} ...${{ stack, path, action }} />`,
    )
  const tools =
    may('stack:update', { [STACK_LABEL]: stack }) &&
    html`${buttons}${may('service:update') && html`<${DialogButton} label="Change repository" dialog=${RepositoryDialog} stored=${Settings} ...${{ state, stack, reload }} />`}`
  const [newest] = Commits
  return html`
    <${Section} title="Git" tools=${tools}>
      <${Facts} facts=${[
        ['Repository', html`<code>${Settings.Repository}</code>`],
        [
          'Branch',
          Settings.Branch === 'HEAD' ? 'main, or else the default branch' : Settings.Branch,
        ],
        ['Compose files', Settings.Files?.join(', ')],
        ['State', badge(State)],
        ['Owner', Owner],
      ]} />
      ${Message && !hasFault && html`<p class="muted" role="status">${Message}</p>`}
      ${newest && commitTable(Commits)}
      ${newest?.Log && html`<details open=${hasFault || newest.State === 'building'}><summary>Output of ${newest.Commit.slice(0, 7)}</summary><pre class="card">${newest.Log}</pre></details>`}
    <//>`
}

/** @param {string} word */
function badge(word) {
  return html`<${Badge} tone=${TONES[word] ?? 'failed'} word=${word.replace('-', ' ')} />`
}

/** @param {Branch['Commits']} commits */
function commitTable(commits) {
  return table({
    label: 'Commits',
    rows: commits.slice(0, COMMITS_SHOWN).map((each) => ({ ...each, ID: each.StartedAt })),
    columns: [
      {
        title: 'Commit',
        width: 10,
        show: ({ Commit }) => html`<code>${Commit.slice(0, 7)}</code>`,
      },
      { title: 'Result', width: 13, show: ({ State }) => badge(State) },
      { title: 'Subject', show: (each) => html`<span title=${each.Error}>${each.Subject}</span>` },
      { title: 'Started', width: 13, show: ({ StartedAt }) => showAge(StartedAt) },
    ],
  })
}

/** @param {{ stack: string, path: keyof typeof ACTIONS, action: typeof ACTIONS.check, onClose: () => void }} props */
function BranchDialog({ stack, path, action: { label, words, text }, onClose }) {
  const run = () =>
    path === 'retry'
      ? call('POST /stacks/:name/follow/resume', { name: stack, retry: true })
      : call(`POST /stacks/:name/follow/${path}`, { name: stack })
  return html`
    <${ActionDialog} title=${`${label}: ${stack}`} verb=${label} words=${['stack', 'follow', ...words, stack]} ...${{ run, onClose }}>
      <p>${text}</p>
    <//>`
}
