//! Replaces the standard library's `eprintln!` and `eprint!` in this crate.

/// Prints a line to stderr with one write, so that it does not interleave with the output of child processes. Unlike the
/// standard macro, it does not panic if stderr is closed, which would abort a command before it has shut down gracefully.
///
/// Any message may contain untrusted text, so line breaks and other unsafe characters are replaced.
macro_rules! eprintln {
    () => {
        eprintln!("")
    };
    ($($argument:tt)+) => {{
        let mut line = $crate::escape::printable(&format!($($argument)+));
        line.push('\n');
        let _ = ::std::io::Write::write_all(&mut ::std::io::stderr(), line.as_bytes());
    }};
}

/// Prints to stderr without panicking if it is closed. The caller escapes untrusted text.
macro_rules! eprint {
    ($($argument:tt)+) => {{
        let text = format!($($argument)+);
        let _ = ::std::io::Write::write_all(&mut ::std::io::stderr(), text.as_bytes());
    }};
}
