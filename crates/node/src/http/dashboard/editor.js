// Generates inputs from a JSON Schema. An editor is `{ element, read }`, and `read` returns JSON text.
// Numbers stay text from the input to the request, so that no digit is lost.

import { h } from './dom.js';
import { isObject, pretty, stringify } from './json.js';
import { describe, fieldsOf, optionalOf } from './schema.js';
import { muted, prose } from './widgets.js';

const PLAIN_TEXT = { autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false' };
let nextId = 0;

/** The input of `control` is invalid. */
export class InputError extends Error {
  constructor(control, message) {
    super(message);
    this.control = control;
  }
}

function selectControl(choices, value) {
  const option = (choice) => h('option', { value: stringify(choice), selected: choice === value }, String(choice));
  const element = h('select', null, choices.map(option));
  return { element, read: () => element.value };
}

function stringControl(value) {
  const element = h('input', { type: 'text', value: value ?? '', ...PLAIN_TEXT });
  return { element, read: () => JSON.stringify(element.value) };
}

function numberControl({ type, minimum, maximum }, value) {
  // An input of the type `number` would round large integers.
  const element = h('input', { type: 'text', inputmode: type === 'integer' && minimum >= 0 && 'numeric', value, ...PLAIN_TEXT });
  const read = () => {
    const text = element.value.trim();
    if (type === 'integer' && !/^[+-]?\d+$/.test(text)) throw new InputError(element, 'Enter a whole number.');
    const number = type === 'integer' ? BigInt(text) : Number(text);
    if (type === 'number' && (text === '' || !Number.isFinite(number))) throw new InputError(element, 'Enter a number.');
    if (minimum != null && number < minimum) throw new InputError(element, `The minimum is ${minimum}.`);
    if (maximum != null && number > maximum) throw new InputError(element, `The maximum is ${maximum}.`);
    return String(number);
  };
  return { element, read };
}

function jsonControl(value) {
  const text = value === undefined ? '' : pretty(value);
  const element = h('textarea', { rows: Math.min(10, Math.max(2, text.split('\n').length)), ...PLAIN_TEXT }, text);
  const read = () => {
    try {
      JSON.parse(element.value);
    } catch (error) {
      throw new InputError(element, `This is not valid JSON: ${error.message}`);
    }
    return element.value;
  };
  return { element, read };
}

/** Returns a typed input, or `null` if the value is nested. */
function simpleControl(schema, value) {
  if (schema.enum) return selectControl(schema.enum, value);
  if (schema.type === 'boolean') return selectControl([false, true], value);
  if (schema.type === 'string') return stringControl(value);
  return schema.type === 'integer' || schema.type === 'number' ? numberControl(schema, value) : null;
}

/** The editor of one field. Its `read` returns `undefined` if the field is left out. */
function fieldEditor({ name, schema, isRequired }, value) {
  const optional = optionalOf(schema);
  const simple = simpleControl(optional ?? schema, value);
  const control = simple ?? jsonControl(value);
  const id = `field-${nextId++}`;
  Object.assign(control.element, { id, name });
  // An empty string is a value, so `null` and the default of a field need a checkbox.
  const absence = optional && simple ? 'null' : !isRequired && !optional && 'default';
  const onchange = () => (control.element.disabled = checkbox.checked);
  const checkbox = absence && h('input', {
    type: 'checkbox', 'aria-label': `${name}: ${absence}`, checked: absence === 'null' ? value == null : value === undefined, onchange,
  });
  if (checkbox) onchange();
  if (optional && !simple && value === undefined) control.element.value = 'null';
  const description = schema.description ?? optional?.description;
  const element = h('div', { class: 'field' },
    h('label', { for: id }, name, ' ', muted(describe(schema))),
    h('div', { class: 'control' }, control.element, checkbox && h('label', { class: 'check' }, checkbox, absence)),
    description && h('small', null, prose(description)));
  const read = () => {
    if (!checkbox?.checked) return control.read();
    return absence === 'null' ? 'null' : undefined;
  };
  return { name, element, read };
}

/** Creates the editor of a message's body, prefilled from `example`. */
export function bodyEditor(schema, example) {
  if (schema?.type === 'null') return { element: h('p', { class: 'muted' }, 'This message has no fields.'), read: () => 'null' };
  if (!schema?.properties) return fieldEditor({ name: 'body', schema: schema ?? {}, isRequired: true }, example);
  const values = new Map(isObject(example) ? Object.entries(example) : []);
  const fields = fieldsOf(schema).map((field) => fieldEditor(field, values.get(field.name)));
  const read = () => {
    const present = fields.map((field) => [field.name, field.read()]).filter(([, text]) => text !== undefined);
    return `{${present.map(([name, text]) => `${JSON.stringify(name)}:${text}`).join(',')}}`;
  };
  return { element: h('div', { class: 'fields' }, fields.map((field) => field.element)), read };
}
