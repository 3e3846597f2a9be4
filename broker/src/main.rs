//! The `goatq` binary.

use std::process::ExitCode;

/// mimalloc frees buffers allocated by other threads without locking, which a broker does constantly.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[expect(unsafe_code, reason = "mimalloc has no safe wrapper for this")]
fn collect_heap() {
    // SAFETY: any thread may call this at any time. It releases only memory that has been freed.
    unsafe { libmimalloc_sys::mi_collect(false) }
}

fn main() -> ExitCode {
    goatq_runtime::threads::heap::set_collector(collect_heap);
    // The allocator has disabled huge pages for the whole process.
    goatq_storage::io::give_huge_pages_on_request();
    goatq_broker::cli::main(goatq_commit::commit!())
}
