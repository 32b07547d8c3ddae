// Reads the JSON Schemas of messages.

/** Returns the schema inside an `Option`, or `null` if it is not one. */
export function optionalOf(schema) {
  const others = schema.anyOf?.filter((choice) => choice.type !== 'null');
  return schema.anyOf?.length === 2 && others.length === 1 ? others[0] : null;
}

/** Lists the fields of an object as `{ name, schema, isRequired }`. */
export function fieldsOf(schema) {
  const required = schema?.required ?? [];
  return Object.entries(schema?.properties ?? {}).map(([name, schema]) => ({ name, schema, isRequired: required.includes(name) }));
}

/** Describes a schema on one line, in a notation like TypeScript's. */
export function describe(schema, depth = 0) {
  if (!schema || schema === true) return 'any JSON';
  const inner = (part) => describe(part, depth + 1);
  if (schema.enum) return schema.enum.map((choice) => JSON.stringify(choice)).join(' | ');
  if (schema.anyOf) return schema.anyOf.map((choice) => describe(choice, depth)).join(' | ');
  if (schema.prefixItems) return `[${schema.prefixItems.map(inner).join(', ')}]`;
  if (schema.type === 'array') return `list of ${inner(schema.items)}`;
  if (schema.type === 'object' && schema.properties) {
    return depth > 2 ? '{ … }' : `{ ${fieldsOf(schema).map((field) => `${field.name}: ${inner(field.schema)}`).join(', ')} }`;
  }
  if (schema.type === 'object' && schema.additionalProperties) return `map of ${inner(schema.additionalProperties)}`;
  return schema.format ?? schema.type ?? 'any JSON';
}
