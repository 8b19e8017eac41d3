/** For the tests. */
export function quoteFunctions(
  lessons: readonly { readonly read: string }[],
  rules: Readonly<Record<string, { readonly code: readonly { readonly name: string; readonly mark: string }[] }>>,
): Record<string, { readonly path: string; readonly firstLine: number; readonly text: string }>;
