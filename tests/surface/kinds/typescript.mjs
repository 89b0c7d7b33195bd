// node typescript.mjs PACKAGE NODE_MODULES: prints the package's exports as a JSON list of [owner, fact, implied]. A fact
// that is a list has the names that a caller must provide.

import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";

const [directory, modules] = process.argv.slice(2);
const ts = createRequire(import.meta.url)(join(modules, "typescript"));
const { SymbolFlags, TypeFlags } = ts;

// Programs create values of these types, so a new required property breaks them.
const INPUT = /Options$|^New|^TopicPartition$/;

const entryPoints = Object.entries(JSON.parse(readFileSync(join(directory, "package.json"), "utf8")).exports)
  .filter(([, target]) => target.types)
  .map(([name, target]) => [name, join(directory, target.types.replace("dist/", "").replace(".d.ts", ".ts"))]);
const program = ts.createProgram(
  entryPoints.map(([, file]) => file),
  {
    strict: true,
    target: ts.ScriptTarget.ES2022,
    module: ts.ModuleKind.Node16,
    lib: ["lib.es2023.d.ts", "lib.esnext.disposable.d.ts"],
    types: ["node"],
    typeRoots: [join(modules, "@types")],
    paths: { "*": [join(modules, "*")] },
  },
);
const checker = program.getTypeChecker();
const entries = [];

// A program can omit the type argument of these classes, so they are printed without it.
const optionallyGeneric = new Set(
  program
    .getSourceFiles()
    .filter(({ fileName }) => fileName.startsWith(join(directory, "src")))
    .flatMap(({ statements }) => statements.filter(ts.isClassDeclaration))
    .filter(({ typeParameters }) => typeParameters?.every((each) => defaultsToAny(checker.getTypeAtLocation(each))))
    .map(({ name }) => name.text),
);

for (const [name, file] of entryPoints) {
  for (const symbol of checker.getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(file)))) {
    describe(name === "." ? symbol.name : `${name.slice(2)}.${symbol.name}`, symbol);
  }
}
console.log(JSON.stringify(entries));

function describe(owner, exported) {
  const symbol = exported.flags & SymbolFlags.Alias ? checker.getAliasedSymbol(exported) : exported;
  const isValue =
    symbol.flags & SymbolFlags.Value && !exported.declarations.some(ts.isTypeOnlyImportOrExportDeclaration);
  if (symbol.flags & SymbolFlags.Type) {
    const type = checker.getDeclaredTypeOfSymbol(symbol);
    add(owner, "type");
    if (type.flags & TypeFlags.Object || type.isIntersection()) {
      addProperties(owner, type);
      addSignatures(owner, type.getCallSignatures());
    } else {
      add(owner, ...alternatives(type).map((each) => `= ${each}`));
    }
    if (INPUT.test(symbol.name)) describeOptions(type);
  }
  if (isValue) {
    const type = checker.getTypeOfSymbol(symbol);
    add(owner, "value");
    if (symbol.flags & SymbolFlags.Class) {
      add(owner, ...ancestors(checker.getDeclaredTypeOfSymbol(symbol)).map((base) => `extends ${base}`));
      addProperties(`typeof ${owner}`, type);
      addSignatures(`new ${owner}`, type.getConstructSignatures());
    } else if (symbol.flags & SymbolFlags.Function) {
      addSignatures(owner, type.getCallSignatures());
    } else {
      add(owner, `= ${print(type)}`);
    }
  }
}

function describeOptions(type) {
  const [name, properties] = [(type.aliasSymbol ?? type.symbol).name, publicProperties(type)];
  if (properties.length === 0) return;
  addProperties(name, type);
  add(name, properties.filter(isRequired).map(nameOf));
}

function addProperties(owner, type) {
  for (const property of publicProperties(type)) {
    const [name, value] = [nameOf(property), checker.getTypeOfSymbol(property)];
    if (property.flags & SymbolFlags.Method) {
      addSignatures(`${owner}.${name}`, checker.getNonNullableType(value).getCallSignatures());
    } else if (INPUT.test(owner)) {
      add(owner, ...alternatives(value).map((each) => `${name}: ${each}`));
    } else {
      add(owner, `${name}: ${print(value)}`);
    }
  }
}

// A parameter may accept more types later, so each is an entry. Overloads are merged, so that adding one changes nothing.
function addSignatures(owner, signatures) {
  const overloads = signatures.filter((each) => !each.declaration || isPublic(each.declaration));
  for (const signature of overloads) {
    add(owner, `returns: ${print(signature.getReturnType())}`);
    for (const [index, parameter] of signature.parameters.entries()) {
      const position = `${parameter.valueDeclaration.dotDotDotToken ? "..." : "#"}${index}`;
      const type = checker.getTypeOfSymbol(parameter);
      add(owner, ...alternatives(type).map((each) => `${position}: ${each}`));
      // Options that extend others accept them too, unless they add a required property.
      const options = checker.getNonNullableType(type);
      // A program can pass options whose type it cannot import.
      if (options.isClassOrInterface() && INPUT.test(options.symbol.name)) describeOptions(options);
      if (!options.getProperties().some(isRequired)) {
        entries.push(...ancestors(options).map((base) => [owner, `${position}: ${base}`, true]));
      }
    }
  }
  if (overloads.length > 0) {
    const isNeeded = ({ valueDeclaration: each }) => !checker.isOptionalParameter(each) && !each.dotDotDotToken;
    const length = Math.min(...overloads.map((each) => each.parameters.filter(isNeeded).length));
    add(
      owner,
      Array.from({ length }, (_, index) => `#${index}`),
    );
  }
}

function publicProperties(type) {
  const isOwn = (declaration) => declaration.getSourceFile().fileName.startsWith(join(directory, "src"));
  return type
    .getProperties()
    .filter((property) => property.declarations?.some((each) => isOwn(each) && isPublic(each)));
}

function isPublic(declaration) {
  return !(
    ts.getCombinedModifierFlags(declaration) & ts.ModifierFlags.NonPublicAccessibilityModifier ||
    (declaration.name && ts.isPrivateIdentifier(declaration.name)) ||
    ts.getJSDocTags(declaration).some((tag) => tag.tagName.text === "internal")
  );
}

function isRequired(property) {
  return !(property.flags & SymbolFlags.Optional);
}

function nameOf(property) {
  return checker.symbolToString(property);
}

function ancestors(type) {
  return (type.getBaseTypes() ?? []).flatMap((base) => [base.symbol.name, ...ancestors(base)]);
}

// `undefined` is omitted, because the lists of required names cover it.
function alternatives(type) {
  const members = (type.isUnion() ? type.types : [type]).filter((each) => !(each.flags & TypeFlags.Undefined));
  return members.map((each) => (each.flags & TypeFlags.BooleanLiteral ? "boolean" : print(each)));
}

// The compiler orders the members of a union by their first use anywhere, so they are sorted here.
function print(type) {
  if (type.isTypeParameter() && defaultsToAny(type)) return "unknown";
  if (type.isUnion() && !type.aliasSymbol) {
    const isOptional = type.types.some((each) => each.flags & TypeFlags.Undefined);
    const defined = type.origin?.types?.filter((each) => !(each.flags & TypeFlags.Undefined));
    const members = defined ? defined.map(print) : alternatives(type);
    return [...new Set(members)]
      .sort()
      .concat(isOptional ? ["undefined"] : [])
      .join(" | ");
  }
  const flags = ts.TypeFormatFlags.NoTruncation | ts.TypeFormatFlags.UseAliasDefinedOutsideCurrentScope;
  return checker
    .typeToString(type, undefined, flags)
    .replace(/\b(\w+)<(?:any|T)>/g, (text, name) => (optionallyGeneric.has(name) ? name : text));
}

function defaultsToAny(parameter) {
  return Boolean(parameter.getDefault()?.flags & TypeFlags.Any);
}

function add(owner, ...facts) {
  entries.push(...facts.map((fact) => [owner, fact, false]));
}
