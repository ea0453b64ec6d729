/**
 * The `html` template tag that all components use. Preact never treats an interpolated string as
 * markup. This tag also makes control characters visible, so that a name or a log line cannot hide
 * or reorder other text.
 */
import htm from 'htm'
import { h } from 'preact'
import { escapeControls } from './model/format.js'

/** @import { ComponentChildren } from 'preact' */

const TEXT_ATTRIBUTES = ['title', 'aria-label']

export const html = htm.bind(newElement)

/**
 * @param {string} type
 * @param {Record<string, unknown> | null} props
 * @param {ComponentChildren[]} children
 */
function newElement(type, props, ...children) {
  for (const name of TEXT_ATTRIBUTES)
    if (typeof props?.[name] === 'string') props[name] = escapeControls(props[name])
  return h(type, props, ...children.map(escapeChild))
}

/** @type {(child: ComponentChildren) => ComponentChildren} */
function escapeChild(child) {
  if (Array.isArray(child)) return child.map(escapeChild)
  return typeof child === 'string' ? escapeControls(child) : child
}
