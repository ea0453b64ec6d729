/**
 * The tab that opens a shell in a task. Following a link never starts the shell: the user must
 * press a button.
 */
import { useEffect, useRef, useState } from 'preact/hooks'
import { html } from '../html.js'
import { nameOfNode, nameOfTask } from '../model/cluster-state.js'
import { readQuery } from '../router.js'
import { Command, Empty, ErrorBox } from '../widgets/basics.js'
import { Checkbox, QuerySelect } from '../widgets/fields.js'
import { useLoaded } from '../widgets/loading.js'
import { loadStyleSheet } from '../widgets/style-sheet.js'
import { sortTasks } from './task-table.js'

/** @import { TabProps } from './service.js' */
/** @typedef {{ task: string, name: string, command: string[], hasScreenReader: boolean }} Session */

const SHELLS = ['sh', 'bash', 'ash', 'zsh']

/** @param {TabProps} props */
export function TerminalTab({ state, tasks }) {
  const [session, setSession] = useState(/** @type {Session | undefined} */ (undefined))
  const [ending, setEnding] = useState('')
  const [hasScreenReader, setScreenReader] = useState(false)
  const screen = useRef(/** @type {HTMLElement | null} */ (null))
  const button = useRef(/** @type {HTMLElement | null} */ (null))
  const { value: library, error } = useLoaded(async () => {
    const [module] = await Promise.all([
      import('../data/shell.js'),
      loadStyleSheet('/ui/lib/xterm.css'),
    ])
    return module
  }, [])
  useEffect(() => {
    if (!library || !session || !screen.current) return undefined
    const onLeave = () => button.current?.focus()
    return library.openShell(screen.current, { ...session, onLeave, onEnd: setEnding })
  }, [library, session])
  const running = sortTasks(state, tasks).filter(({ State }) => State === 'running')
  const task = running.find(({ ID }) => ID === readQuery('task')) ?? running[0]
  const shell = SHELLS.find((each) => each === readQuery('shell')) ?? 'sh'
  if (!task && !session)
    return html`<${Empty} title="No task is running">A shell needs a running container.<//>`
  const isOpen = session !== undefined && ending === ''
  const toggle = () => {
    setEnding('')
    const next = task && {
      task: task.ID,
      name: nameOfTask(state, task),
      command: [shell],
      hasScreenReader,
    }
    setSession(isOpen ? undefined : next)
  }
  const options = running.map((each) => [
    each.ID,
    `${nameOfTask(state, each)} on ${nameOfNode(state, each.Node)}`,
  ])
  return html`
    <div class="toolbar">
      <fieldset class="row" disabled=${isOpen}>
        <${QuerySelect} name="task" label="Task" options=${options} />
        <${QuerySelect} name="shell" label="Shell" options=${SHELLS.map((each) => [each, each])} />
        <${Checkbox} label="Screen reader mode" isOn=${hasScreenReader} onValue=${setScreenReader} />
      </fieldset>
      <button ref=${button} class=${isOpen ? 'end' : 'primary end'} onClick=${toggle}>${isOpen ? 'Close shell' : 'Open shell'}</button>
    </div>
    <${ErrorBox} error=${error} />
    <div class="terminal-frame">
      <p role="status">${ending || (session ? `${session.name} · Shift+Escape leaves the terminal` : 'Choose a task and open a shell.')}</p>
      <div ref=${screen} />
    </div>
    ${task && html`<${Command} words=${['task', 'exec', '-it', task.ID, shell]} />`}`
}
