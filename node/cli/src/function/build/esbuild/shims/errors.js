// Node's errors, which packages recognise by their code.

/** @param {ErrorConstructor} Class @param {string} code @param {string} message */
export const coded = (Class, code, message) => Object.assign(new Class(message), { code });

/** The syntax of HTTP's header names and media types. */
export const TOKEN = /^[\w!#$%&'*+.^`|~-]+$/;
