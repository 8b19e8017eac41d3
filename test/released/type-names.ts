/** Lists the package's public types as the compiler resolves them, including inherited and unexported parts. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  API,
  type Checker,
  type Signature,
  SignatureKind,
  SymbolFlags,
  type Type,
  TypeFormatFlags,
  type Symbol as TypeSymbol,
} from 'typescript/sync';

/** The type of each export and member, by a path such as `Client.get`. That of an optional member starts with `?`. */
export type TypeNames = Readonly<Record<string, string>>;

/** @param project a directory with `package.json`, `node_modules` and the built `dist/types` */
export function namesOfTypes(project: string): TypeNames {
  const { exports }: { exports: Record<string, { types?: { default: string } }> } = JSON.parse(
    readFileSync(join(project, 'package.json'), 'utf8'),
  );
  const entries = Object.entries(exports).flatMap(([path, { types }]) =>
    types ? [{ prefix: path === '.' ? '' : `${path.slice(2)}/`, file: join(project, types.default) }] : [],
  );
  const folder = mkdtempSync(join(tmpdir(), 'raftkv-types-'));
  const api = new API({ cwd: project });
  try {
    const config = join(folder, 'tsconfig.json');
    const typeRoots = [join(project, 'node_modules/@types')];
    const compilerOptions = { strict: true, lib: ['es2023'], module: 'nodenext', types: ['node'], typeRoots };
    writeFileSync(config, JSON.stringify({ compilerOptions, files: entries.map(({ file }) => file) }));
    const { program, checker } = found(api.createSnapshot({ openProjects: [config] }).getProjects()[0]);
    const symbols = entries.flatMap(({ prefix, file }) =>
      checker
        .getExportsOfModule(found(checker.getSymbolAtLocation(found(program.getSourceFile(file)))))
        .map((symbol) => [prefix + symbol.name, symbol] as const),
    );
    return new TypeLister(checker).list(symbols);
  } finally {
    api.close();
    rmSync(folder, { recursive: true });
  }
}

class TypeLister {
  readonly #checker: Checker;
  readonly #names: Record<string, string> = {};
  /** These are listed once, and referred to by name elsewhere. */
  readonly #exported = new Set<TypeSymbol | undefined>();

  constructor(checker: Checker) {
    this.#checker = checker;
  }

  list(exports: readonly (readonly [path: string, symbol: TypeSymbol])[]): TypeNames {
    const checker = this.#checker;
    const resolve = (symbol: TypeSymbol) =>
      symbol.flags & SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol;
    for (const [, symbol] of exports) this.#exported.add(resolve(symbol));
    for (const [path, alias] of exports) {
      const symbol = resolve(alias);
      if (symbol.flags & SymbolFlags.Type)
        this.#names[path] = this.#expand(checker.getDeclaredTypeOfSymbol(symbol), path);
      if (symbol.flags & SymbolFlags.Value)
        this.#names[`typeof ${path}`] = this.#expand(found(checker.getTypeOfSymbol(symbol)), `typeof ${path}`);
    }
    return Object.fromEntries(Object.entries(this.#names).sort(([a], [b]) => (a < b ? -1 : 1)));
  }

  #describe(type: Type | undefined, path: string): string {
    const known = found(type);
    const isExported = this.#exported.has(known.getAliasSymbol()) || this.#exported.has(known.getSymbol());
    return isExported ? this.#print(known) : this.#expand(known, path);
  }

  #expand(type: Type, path: string): string {
    const checker = this.#checker;
    if (type.isUnionType() || type.isIntersectionType()) {
      const parts = found(type.getTypes())
        .map((part) => this.#describe(part, path))
        .map((text) => (text.includes('=>') ? `(${text})` : text));
      return parts.sort().join(type.isUnionType() ? ' | ' : ' & ');
    }
    const symbol = type.getSymbol();
    if (!type.isObjectType() || symbol === undefined) return this.#print(type);
    if (symbol.flags & (SymbolFlags.Interface | SymbolFlags.Class) && isForeign(symbol)) {
      const args = type.isTypeReference() ? checker.getTypeArguments(type) : [];
      const described = args.map((each, i) => this.#describe(each, `${path}<${i}>`));
      return args.length > 0 ? `${symbol.name}<${described.join(', ')}>` : symbol.name;
    }
    for (const member of checker.getPropertiesOfType(type)) this.#addMember(member, path);
    const signatures = [SignatureKind.Call, SignatureKind.Construct].flatMap((kind) =>
      checker.getSignaturesOfType(type, kind),
    );
    return (
      signatures.map((each, i) => this.#describeSignature(each, i === 0 ? path : `${path}#${i}`)).join('; ') || '{}'
    );
  }

  #addMember(member: TypeSymbol, owner: string): void {
    if (isForeign(member) || member.flags & SymbolFlags.Prototype) return;
    // The compiler's name for `[Symbol.dispose]` ends with an id that varies.
    const path = `${owner}.${member.name.replace(/^.*@(\w+)@\d+$/, '[$1]')}`;
    const type = this.#describe(this.#checker.getTypeOfSymbol(member), path);
    this.#names[path] = member.flags & SymbolFlags.Optional ? `? ${type}` : type;
  }

  #describeSignature(signature: Signature, path: string): string {
    const checker = this.#checker;
    const generics = signature.getTypeParameters().map((each) => {
      const constraint = checker.getConstraintOfTypeParameter(each);
      return `<${this.#print(each)}${constraint ? ` extends ${this.#describe(constraint, `${path}<>`)}` : ''}>`;
    });
    const parameters = signature
      .getParameters()
      .map((each, i) => this.#describe(checker.getTypeOfSymbol(each), `${path}(${i})`));
    const result = this.#describe(checker.getReturnTypeOfSignature(signature), `${path}()`);
    return `${generics.join('')}(${parameters.join(', ')}${signature.hasRestParameter ? '...' : ''}) => ${result}`;
  }

  #print(type: Type): string {
    return this.#checker.typeToString(type, undefined, TypeFormatFlags.NoTruncation);
  }
}

/** What Node.js and other packages declare changes with their versions. */
function isForeign({ declarations }: TypeSymbol): boolean {
  return declarations.length > 0 && declarations.every(({ path }) => path.includes('/node_modules/'));
}

function found<Value>(value: Value | undefined): Value {
  if (value === undefined) throw new Error('the compiler cannot resolve the declarations; run `npm run build`');
  return value;
}
