//! Owners and access control lists. Accounts are SIDs in text form, and new lists are given in SDDL.

use std::ffi::c_void;
use std::io;
use std::os::windows::io::{AsRawHandle, FromRawHandle, OwnedHandle};
use std::path::Path;
use std::ptr::{null, null_mut};

use windows_sys::Win32::Foundation::LocalFree;
use windows_sys::Win32::Security::Authorization::{
    ConvertSidToStringSidW, ConvertStringSecurityDescriptorToSecurityDescriptorW, ConvertStringSidToSidW,
    GetNamedSecurityInfoW, SDDL_REVISION_1, SE_FILE_OBJECT, SetNamedSecurityInfoW,
};
use windows_sys::Win32::Security::{
    ACCESS_ALLOWED_ACE, ACE_HEADER, CheckTokenMembership, DACL_SECURITY_INFORMATION, GetAce,
    GetSecurityDescriptorDacl, GetSecurityDescriptorOwner, GetTokenInformation, INHERIT_ONLY_ACE,
    OWNER_SECURITY_INFORMATION, PROTECTED_DACL_SECURITY_INFORMATION, PSID, SECURITY_ATTRIBUTES, TOKEN_QUERY,
    TOKEN_USER, TokenUser,
};
use windows_sys::Win32::Storage::FileSystem::CreateDirectoryW;
use windows_sys::Win32::System::SystemServices::{ACCESS_ALLOWED_ACE_TYPE, ACCESS_ALLOWED_CALLBACK_ACE_TYPE};
use windows_sys::Win32::System::Threading::{GetCurrentProcess, OpenProcessToken};

use super::{check, check_code, size, until_nul, wide};
use crate::acl::{self, Permissions};

/// Null, or memory that the system allocated for the caller.
struct Local(*mut c_void);

impl Drop for Local {
    fn drop(&mut self) {
        // SAFETY: the pointer is null or came from `LocalAlloc`, and is not used again.
        unsafe { LocalFree(self.0) };
    }
}

/// # Safety
///
/// `sid` must point to a SID.
unsafe fn sid_text(sid: PSID) -> io::Result<String> {
    let mut text = Local(null_mut());
    // SAFETY: after a success, `text` is a NUL-terminated string.
    unsafe {
        check(ConvertSidToStringSidW(sid, (&raw mut text.0).cast()))?;
        Ok(String::from_utf16_lossy(until_nul(text.0.cast())))
    }
}

/// The account that this process runs as.
pub fn current_user() -> io::Result<String> {
    // A SID has at most 68 bytes.
    let (mut token, mut buffer, mut used) = (null_mut(), [0_u64; 16], 0);
    // SAFETY: the token is a new handle. After a success, the aligned buffer holds a `TOKEN_USER` and its SID.
    unsafe {
        check(OpenProcessToken(GetCurrentProcess(), TOKEN_QUERY, &mut token))?;
        let token = OwnedHandle::from_raw_handle(token);
        let bytes = size_of_val(&buffer) as u32;
        check(GetTokenInformation(
            token.as_raw_handle(),
            TokenUser,
            buffer.as_mut_ptr().cast(),
            bytes,
            &mut used,
        ))?;
        sid_text((*buffer.as_ptr().cast::<TOKEN_USER>()).User.Sid)
    }
}

/// Whether this process runs as an administrator, with elevation.
pub fn is_administrator() -> io::Result<bool> {
    let (text, mut sid, mut is_member) = (wide(acl::ADMINISTRATORS)?, Local(null_mut()), 0);
    // SAFETY: the text is NUL-terminated, the first call sets the SID, and null selects the thread's own token.
    unsafe {
        check(ConvertStringSidToSidW(text.as_ptr(), &mut sid.0))?;
        check(CheckTokenMembership(null_mut(), sid.0, &mut is_member))?;
    }
    Ok(is_member != 0)
}

/// Reads the owner of a file or directory, and the entries that grant access to it.
pub fn permissions(path: &Path) -> io::Result<Permissions> {
    let path = wide(path)?;
    let (mut owner, mut list, mut descriptor) = (null_mut(), null_mut(), Local(null_mut()));
    // SAFETY: the path is NUL-terminated. The owner and the list are null or point into the descriptor, which
    // outlives their use. An entry is read as `ACCESS_ALLOWED_ACE` only if its type has that layout.
    unsafe {
        check_code(GetNamedSecurityInfoW(
            path.as_ptr(),
            SE_FILE_OBJECT,
            OWNER_SECURITY_INFORMATION | DACL_SECURITY_INFORMATION,
            &mut owner,
            null_mut(),
            &mut list,
            null_mut(),
            &mut descriptor.0,
        ))?;
        let owner = if owner.is_null() { acl::EVERYONE.to_owned() } else { sid_text(owner)? };
        // Without a list, as on FAT, everyone has full access.
        if list.is_null() {
            return Ok(Permissions { owner, grants: vec![(acl::EVERYONE.to_owned(), u32::MAX)] });
        }
        let mut grants = Vec::new();
        for index in 0..(*list).AceCount {
            let mut entry = null_mut();
            check(GetAce(list, index.into(), &mut entry))?;
            let header = *entry.cast::<ACE_HEADER>();
            if [ACCESS_ALLOWED_ACE_TYPE, ACCESS_ALLOWED_CALLBACK_ACE_TYPE].contains(&header.AceType.into())
                && u32::from(header.AceFlags) & INHERIT_ONLY_ACE == 0
            {
                let entry = entry.cast::<ACCESS_ALLOWED_ACE>();
                grants.push((sid_text((&raw mut (*entry).SidStart).cast())?, (*entry).Mask));
            }
        }
        Ok(Permissions { owner, grants })
    }
}

fn parse_descriptor(sddl: &str) -> io::Result<Local> {
    let (text, mut descriptor) = (wide(sddl)?, Local(null_mut()));
    // SAFETY: the text is NUL-terminated, and the last argument is optional.
    check(unsafe {
        ConvertStringSecurityDescriptorToSecurityDescriptorW(
            text.as_ptr(),
            SDDL_REVISION_1,
            &mut descriptor.0,
            null_mut(),
        )
    })?;
    Ok(descriptor)
}

/// Creates a directory that has this security descriptor from the start.
pub fn create_directory(path: &Path, sddl: &str) -> io::Result<()> {
    let (path, descriptor) = (wide(path)?, parse_descriptor(sddl)?);
    let attributes = SECURITY_ATTRIBUTES {
        nLength: size::<SECURITY_ATTRIBUTES>(),
        lpSecurityDescriptor: descriptor.0,
        bInheritHandle: 0,
    };
    // SAFETY: the path is NUL-terminated, and the descriptor outlives the call.
    check(unsafe { CreateDirectoryW(path.as_ptr(), &attributes) })
}

/// Replaces the owner and the access control list, and stops the list's inheritance from the parent directory.
pub fn set_owner_and_access_list(path: &Path, sddl: &str) -> io::Result<()> {
    let (path, descriptor) = (wide(path)?, parse_descriptor(sddl)?);
    let (mut owner, mut is_present, mut list, mut is_default) = (null_mut(), 0, null_mut(), 0);
    // SAFETY: the descriptor is valid.
    unsafe {
        check(GetSecurityDescriptorOwner(descriptor.0, &mut owner, &mut is_default))?;
        check(GetSecurityDescriptorDacl(descriptor.0, &mut is_present, &mut list, &mut is_default))?;
    }
    if owner.is_null() || list.is_null() {
        return Err(io::Error::other("the security descriptor has no owner or no access control list"));
    }
    let parts = OWNER_SECURITY_INFORMATION | DACL_SECURITY_INFORMATION | PROTECTED_DACL_SECURITY_INFORMATION;
    // SAFETY: the path is NUL-terminated, and the owner and the list point into the descriptor, which outlives the call.
    check_code(unsafe {
        SetNamedSecurityInfoW(path.as_ptr(), SE_FILE_OBJECT, parts, owner, null_mut(), list, null())
    })
}
