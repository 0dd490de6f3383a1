// The parameters of a handler: their types, and their number at run time.

/**
 * `Args`, with `unknown` for each parameter that has neither a type nor a default value.
 *
 * TypeScript infers a parameter from its default value only if the context offers `never`, so
 * `App.task` offers that. A parameter without a default value then keeps `never`.
 */
export type Open<Args extends unknown[]> = {
  [Index in keyof Args]: [Args[Index]] extends [never] ? unknown : Args[Index];
};

/** `Then` if a parameter has neither a type nor a default value, and otherwise `Else`. */
export type IfUntyped<Args extends unknown[], Then, Else> = Open<Args> extends Args ? Else : Then;

/** Matches a function up to its parameter list, or up to the arrow after its only parameter. */
const START = /^(?:async\s*)?(?:[\w$]+\s*=>|(?:function\s*)?[\w$]*\s*\()/;
/** Matches a comment, a string without substitutions, an ellipsis or one other character. */
const TOKEN = /\/\/.*|\/\*[\s\S]*?\*\/|(["'])(?:\\[\s\S]|(?!\1)[^\\])*\1|`[^`$\\]*`|\.\.\.|\S/g;

/**
 * @internal Returns the number of arguments that `handler` can read, or Infinity if that is not
 * certain. `Function.length` stops counting at the first default value.
 */
export function maxArguments(handler: (...args: unknown[]) => unknown): number {
  const source = Function.prototype.toString.call(handler);
  const [start] = START.exec(source) ?? [];
  if (!start || /\barguments\b|\[native code\]/.test(source)) return Infinity;
  if (!start.endsWith("(")) return 1;
  let [count, depth, isInParameter] = [0, 0, false];
  for (const [token] of source.slice(start.length).matchAll(TOKEN)) {
    if (token.startsWith("//") || token.startsWith("/*")) continue;
    // A regular expression or a template can contain unbalanced brackets.
    if (token === "/" || token === "`" || (token === "..." && depth === 0)) break;
    if (token === ")" && depth === 0) return count;
    if (!isInParameter) count++;
    isInParameter = token !== "," || depth > 0;
    if ("([{".includes(token)) depth++;
    else if (")]}".includes(token)) depth--;
  }
  return Infinity;
}
