//! The `goatq` binary.

use std::process::ExitCode;

/// mimalloc frees buffers allocated by other threads without locking, which a broker does constantly.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    goatq_runtime::threads::heap::set_collector(|| mimalloc::collect(false));
    // The allocator has disabled huge pages for the whole process.
    goatq_storage::io::give_huge_pages_on_request();
    goatq_broker::cli::main(goatq_commit::commit!())
}
