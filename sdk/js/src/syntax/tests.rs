use proptest::prelude::*;

use super::*;

/// TypeScript samples in which `«` and `»` enclose the text to be blanked. A `;` after `«` is not part of the input: it
/// means that the blanked range must start with a semicolon.
const MARKED: &[&str] = &[
    "let a«: Map<string, Array<[number, ...B[]]>>»= 1, b«!»«: T»;",
    "function f«<const T extends { a: 1 } = {}>»(«this: X,» a«?»«: T», { b }«: B» = {}, ...c«: T[]»)«: a is T» {}",
    "«;function f(a: 1): void;» function f(a) {}",
    "«;export default interface A<T> extends B<T>, C { m(): `a${T}}` }»",
    "«;type A<T> = T extends [infer U extends string] ? U : T extends (infer V)[] ? keyof V : never;»",
    "«;type F = | (new () => A) | (<T>(a: T) => asserts a) | typeof import('x').y<-1>;»",
    "«;type Same<A, B> = (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false;»",
    "«;import type A from './a';» import { «type B,» type as c, «type D as E» } from './b'; c();",
    "import { «Env,» run, «Unused as U» } from './c'; run«<Env>»(0 «as typeof U»);",
    "import type from './a'; «;export type { A } from './a';» export { «type A,» b };",
    "«;declare global { var x: number }» «;declare enum E { A = 1 }» «;export declare const c: 1;»",
    "«;namespace N.M { export type A = 1; interface B {} }»",
    "«abstract» class A«<T>» extends B«<T>» «implements C, D<T>» { «;abstract m(): void;» «;declare x: 1;» }",
    "class A { «;private» static «readonly» a«?»«: T» = 1; «;[key: string]: 1;» get«<T>»() {} readonly = 1 }",
    "x = a«!».b«!»[0] «as unknown» «as T[]» «satisfies U» ?? f«<T>»(1) + new Map«<A, B<C>>»();",
    "x = a < b || c > (d); y = a < b > c; z = a << b >>> c >= d; w = f(a < b, c > d); w >>= 1;",
    "x = a ? (b) : c => d; y = a ? (b)«: c» => d : e; z = async «<T,>»(a«: T»)«: Promise<T>» => a;",
    "x = ()«: (() => void)» => () => {}; y = (a)«: (A | B)[]» => a; z = f?.«<T>»(`${a «as T»}`);",
    "x = a / b / c + /[/]'/g.test(d); if (a) /\"/.exec(b); y = a?.5:1..toFixed() + 0xe+1;",
    "for (const a«: T» of b «as T[]») try {} catch (e«: unknown») {}",
    "type = declare + namespace; module.exports = abstract; as: for (;;) break as;",
    "x = { async *a«<T>»()«: T» {}, get b()«: 1» {}, get: 1, async, [c «as K»]: d«!» };",
    "{ x = a «;as T»\n(b) }",
    "class A { a = 1\n«;public» ['b']() {} }",
    "switch (a) { case (b): c; default: }",
];

/// Splits a marked sample into the input and the expected output.
fn unmark(marked: &str) -> (String, String) {
    let mut text = String::new();
    let mut blanked = String::new();
    for part in marked.split('«') {
        let (types, code) = part.split_once('»').unwrap_or(("", part));
        let semicolon = if types.starts_with(';') { ";" } else { "" };
        let types = &types[semicolon.len()..];
        text += &format!("{types}{code}");
        blanked += &format!("{semicolon:<0$}{code}", types.len());
    }
    (text, blanked)
}

fn javascript(text: &str) -> String {
    match read(text, Dialect::TypeScript) {
        Ok((javascript, _)) => javascript,
        Err(error) => panic!("{}: {} before {}", text, error.message, &text[error.at..]),
    }
}

#[test]
fn types_become_blanks() {
    for marked in MARKED {
        let (text, blanked) = unmark(marked);
        assert_eq!(javascript(&text), blanked);
    }
}

#[test]
fn only_redundant_name_calls_of_a_bundle_become_blanks() {
    let (text, blanked) = unmark(
        r#"const a = «__name»(() => 1«, "a"»), a2 = __name(() => 1, "a"), b = other(() => 1, "b");
        const c = __name(function c2() {}, "c"), d = __name(a, "d");
        x = { a: «__name»(async () => {}«, "a"»), [a]: __name(() => 1, "a"), __proto__: __name(() => 1, "__proto__") };
        class A { a = «__name»(() => 1«, "a"»); #b = «__name»(() => 1«, "\x23b"»); [a] = __name(() => 1, "a") }
        function outer() {
            function f() {} «__name»(f«, "f"»);
            function f2() {} __name(f2, "f");
            function g() {} __name(f, "g");
        }"#,
    );
    let bundle = |code: &str| format!("{}{code}", names::HELPER);
    assert_eq!(javascript(&bundle(&text)), bundle(&blanked));
    assert_eq!(javascript(&text), text);
}

#[test]
fn stripping_leaves_no_illegal_line_break_in_arrow_functions() {
    assert_eq!(
        javascript("x = async <\nT>(a): A<\nT> => a"),
        "x = async (\n   a     \n ) => a"
    );
}

#[test]
fn non_erasable_syntax_is_rejected_by_name() {
    for (text, name) in [
        ("export const enum A { B }", "`enum`"),
        ("namespace A { export const b = 1 }", "`namespace`"),
        (
            "class A { constructor(private b: 1) {} }",
            "parameter property",
        ),
        ("import a = require('a')", "`import … =`"),
        ("export = a", "`export =`"),
        ("x = <T>y", "`<Type>value`"),
        ("class A { @b c }", "decorator"),
    ] {
        let error = read(text, Dialect::TypeScript).unwrap_err();
        assert!(error.message.contains(name), "{text}: {error:?}");
        assert!(error.needs_bundler);
    }
    assert!(
        read("x = <a />", Dialect::JavaScript)
            .unwrap_err()
            .needs_bundler
    );
    assert!(read("let a: T", Dialect::JavaScript).is_err());
}

#[test]
fn deep_nesting_is_rejected_but_long_chains_parse() {
    for opening in [
        "(",
        "(a = ",
        "[",
        "{",
        "a<",
        "`${",
        "x as (",
        "a ? (b): c => ",
        "class extends ",
        "declare ",
    ] {
        assert!(
            read(&opening.repeat(200), Dialect::TypeScript).is_err(),
            "{opening}"
        );
    }
    let deepest = "[".repeat(DEPTH_MAX) + &"]".repeat(DEPTH_MAX);
    javascript(&deepest);
    let error = read(&format!("[{deepest}]"), Dialect::JavaScript).unwrap_err();
    assert!(error.message.contains("nested"), "{error:?}");
    for link in ["a ? b : ", "if (a) b; else ", "a = ", "!", "a + "] {
        javascript(&(link.repeat(2000) + "c"));
    }
}

fn random_tokens() -> impl Strategy<Value = String> {
    let words: Vec<&str> = MARKED
        .iter()
        .flat_map(|marked| marked.split([' ', '«', '»']))
        .chain(["\n", "é", "\\", "/*", "'", "`", "#"])
        .collect();
    prop::collection::vec(prop::sample::select(words), 0..12).prop_map(|words| words.join(" "))
}

proptest! {
    #[test]
    fn stripping_does_not_depend_on_statement_order(
        samples in prop::sample::subsequence(MARKED, 1..6).prop_shuffle(),
        separator in prop::sample::select(&["\n", " ", " /* é\n */ ", " // '\n"][..]),
    ) {
        let (text, blanked) = unmark(&samples.join(separator));
        prop_assert_eq!(javascript(&text), blanked.clone());
        prop_assert_eq!(read(&blanked, Dialect::JavaScript).unwrap().0, blanked);
    }

    #[test]
    fn arbitrary_text_keeps_positions_or_fails_at_a_valid_offset(text in prop_oneof![random_tokens(), ".{0,40}"]) {
        match read(&text, Dialect::TypeScript) {
            Ok((blanked, _)) => {
                let lengths = |text: &str| text.split('\n').map(str::len).collect::<Vec<_>>();
                prop_assert_eq!(lengths(&blanked), lengths(&text));
            }
            Err(error) => prop_assert!(text.is_char_boundary(error.at)),
        }
    }
}
