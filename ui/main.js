/** Starts the dashboard. */
import { h, render } from 'preact'

render(h('h1', {}, 'tsswarm'), document.body)
